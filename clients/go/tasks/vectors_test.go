package tasks

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"os"
	"strconv"
	"testing"
	"time"
)

type vectors struct {
	Durations []struct {
		JSON   string
		Millis int64 `json:"ms"`
	}
	InvalidDurations []string `json:"invalid_durations"`
	Values           []struct {
		Type, Hex string
		JSON      json.RawMessage
		UnixMilli int64 `json:"unix_ms"`
	}
}

func readVectors(t *testing.T) (all vectors) {
	text, err := os.ReadFile("../../conformance/tasks/vectors.json")
	if err = cmp.Or(err, json.Unmarshal(text, &all)); err != nil || min(len(all.Durations), len(all.InvalidDurations), len(all.Values)) == 0 {
		t.Fatal("no vectors:", err)
	}
	return all
}

func TestDurationVectors(t *testing.T) {
	all, app := readVectors(t), New(nil)
	for _, vector := range all.Durations {
		got, err := decode[time.Duration](app, []byte(strconv.Quote(vector.JSON)), ErrInvalidInput)
		sent, _ := encode(app, got, nil, ErrInvalidInput)
		if got.Milliseconds() != vector.Millis || roundTrip[time.Duration](t, sent.JSON) != got || bytes.ContainsRune(sent.JSON, 'Y') {
			t.Error(vector, got, string(sent.JSON), err)
		}
	}
	for _, text := range all.InvalidDurations {
		if got, err := decode[time.Duration](app, []byte(strconv.Quote(text)), ErrInvalidInput); err == nil {
			t.Error(text, got)
		}
	}
}

func TestValueVectors(t *testing.T) {
	for _, vector := range readVectors(t).Values {
		switch vector.Type {
		case "timestamp":
			if got, err := decode[time.Time](New(nil), vector.JSON, ErrInvalidInput); got.UnixMilli() != vector.UnixMilli {
				t.Error(string(vector.JSON), got, err)
			}
		case "bytes":
			if got := roundTrip[[]byte](t, vector.JSON); hex.EncodeToString(got) != vector.Hex {
				t.Error(string(vector.JSON), got)
			}
		case "date":
			roundTrip[Date](t, vector.JSON)
		default:
			// The standard library has no types for UUIDs and decimals.
			roundTrip[string](t, vector.JSON)
		}
	}
}

func roundTrip[T any](t *testing.T, data []byte) T {
	value, err := decode[T](New(nil), data, ErrInvalidInput)
	if again, _ := encode(New(nil), value, nil, ErrInvalidInput); err != nil || !bytes.Equal(again.JSON, data) {
		t.Errorf("%s became %s: %v", data, again.JSON, err)
	}
	return value
}
