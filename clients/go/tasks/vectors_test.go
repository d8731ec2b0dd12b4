package tasks

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"maps"
	"os"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

type vectors struct {
	Rules []struct {
		Queue, Task string
		Limit       struct {
			Limit      int
			Window     willow.Millis `json:"window_ms"`
			Per        []string
			Cost       bool
			Name, Unit string
		}
		Rule willow.Rule
	}
	Schedules []struct {
		Task, Cron string
		TimeZone   string    `json:"time_zone"`
		KeyValues  willow.KV `json:"key_values"`
	}
	Values []struct {
		Type, Hex string
		JSON      json.RawMessage
		UnixMilli int64 `json:"unix_ms"`
	}
}

func readVectors(t *testing.T) (all vectors) {
	text, err := os.ReadFile("../../conformance/tasks/vectors.json")
	if err = cmp.Or(err, json.Unmarshal(text, &all)); err != nil || min(len(all.Rules), len(all.Schedules), len(all.Values)) == 0 {
		t.Fatal("no vectors:", err)
	}
	return all
}

func TestRuleVectors(t *testing.T) {
	for _, vector := range readVectors(t).Rules {
		given := vector.Limit
		limit := Limit[None]{Concurrency: given.Limit, Per: given.Per, Name: given.Name, Unit: given.Unit}
		if given.Window > 0 {
			limit.Concurrency, limit.Rate, limit.Window = 0, given.Limit, given.Window.Duration()
		}
		if given.Cost {
			limit.Cost = func(None) int { return 1 }
		}
		got, want := limit.rule(vector.Queue, vector.Task), vector.Rule
		if got.Name != want.Name || got.Unit != want.Unit || !maps.Equal(got.KeyValues, want.KeyValues) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestScheduleVectors(t *testing.T) {
	for _, vector := range readVectors(t).Schedules {
		task := Declare[None, None](New(nil), vector.Task, &Options[None]{Schedule: &Schedule[None]{Cron: vector.Cron, TimeZone: vector.TimeZone}})
		if got := task.schedule.Item.KeyValues; !maps.Equal(got, vector.KeyValues) {
			t.Errorf("got %v, want %v", got, vector.KeyValues)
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
	if again, _ := encode(New(nil), value, ErrInvalidInput); err != nil || !bytes.Equal(again, data) {
		t.Errorf("%s became %s: %v", data, again, err)
	}
	return value
}
