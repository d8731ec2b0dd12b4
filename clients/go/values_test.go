package willow

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"
)

type namespace string

func TestKeyValuesKeepTheirTypes(t *testing.T) {
	berlin := time.FixedZone("CET", 3600)
	for _, test := range []struct {
		value any
		json  string
		// What it is after the way to the server and back. Nil means the same.
		back any
	}{
		{value: "linux", json: `"linux"`},
		{value: namespace("prod"), json: `"prod"`, back: "prod"},
		{value: true, json: `true`},
		{value: 4, json: `4`, back: int64(4)},
		{value: int64(math.MaxInt64), json: `9223372036854775807`},
		{value: int64(1<<53 + 1), json: `9007199254740993`},
		{value: uint64(math.MaxUint64), json: `{"u64":18446744073709551615}`},
		{value: uint(7), json: `{"u64":7}`, back: uint64(7)},
		{value: uint8(4), json: `{"u8":4}`},
		{value: uint16(4), json: `{"u16":4}`},
		{value: uint32(4), json: `{"u32":4}`},
		{value: int8(-4), json: `{"i8":-4}`},
		{value: int16(-4), json: `{"i16":-4}`},
		{value: int32(-4), json: `{"i32":-4}`},
		{value: 0.5, json: `0.5`},
		{value: 4.0, json: `{"f64":4}`},
		{value: 1e300, json: `{"f64":1e+300}`},
		{value: 5e-324, json: `5e-324`},
		{value: float32(0.1), json: `{"f32":0.10000000149011612}`},
		{value: Any, json: `{"any":true}`},
		{value: time.Date(2026, 12, 21, 3, 0, 0, 1e6, berlin), json: `"2026-12-21T02:00:00.001Z"`, back: "2026-12-21T02:00:00.001Z"},
		{value: nil, json: `null`},
	} {
		encoded, err := json.Marshal(KV{"k": test.value})
		if want := `{"k":` + test.json + `}`; err != nil || string(encoded) != want {
			t.Errorf("%T %v is %s, not %s: %v", test.value, test.value, encoded, want, err)
			continue
		}
		var decoded KV
		if test.back == nil {
			test.back = test.value
		}
		if err := json.Unmarshal(encoded, &decoded); err != nil || !reflect.DeepEqual(decoded["k"], test.back) {
			t.Errorf("%s is %T %v: %v", encoded, decoded["k"], decoded["k"], err)
		}
	}
}

func TestValuesWithoutATypeAreRefusedByTheirKey(t *testing.T) {
	for _, bad := range []any{math.NaN(), math.Inf(1), []string{"a"}, map[string]int{}, struct{}{}, new(int), "\xff"} {
		if _, err := json.Marshal(KV{"size": bad}); err == nil || !strings.Contains(err.Error(), `"size"`) {
			t.Errorf("%T: %v", bad, err)
		}
	}
	if _, err := json.Marshal(KV{"\xff": 1}); err == nil {
		t.Error("two keys could become the same")
	}
	for _, bad := range []string{`{"k": {"u8": 300}}`, `{"k": {"u9": 3}}`, `{"k": {}}`, `{"k": [1]}`, `{"k": 9223372036854775808}`, `[]`} {
		if err := json.Unmarshal([]byte(bad), new(KV)); err == nil {
			t.Error(bad)
		}
	}
}

func TestMillisecondsAndLimits(t *testing.T) {
	for duration, want := range map[time.Duration]Millis{
		0: 0, -time.Second: 0, time.Nanosecond: 1, time.Second: 1000, time.Second + 1: 1001, math.MaxInt64: 9223372036855,
	} {
		if got := MillisOf(duration); got != want {
			t.Errorf("%v is %d ms", duration, got)
		}
	}
	if longest := Millis(math.MaxUint64).Duration(); longest != math.MaxInt64 {
		t.Error(longest)
	}
	var limit Limit
	if err := json.Unmarshal([]byte(`"unlimited"`), &limit); err != nil || limit != Unlimited || limit.String() != "unlimited" {
		t.Error(limit, err)
	}
	if encoded, err := json.Marshal([]Limit{Unlimited, 3}); err != nil || string(encoded) != `["unlimited",3]` {
		t.Errorf("%s %v", encoded, err)
	}
}

func TestSecretsDoNotPrintThemselves(t *testing.T) {
	const session = "5f0c1c53-6f5e-4f0a-9d2e-3b1f5a0a7c11"
	reply := AcquireReply{Session: session}
	if text := strings.Join([]string{fmt.Sprintf("%v", reply), fmt.Sprintf("%+v", reply), fmt.Sprintf("%#v", reply)}, " "); strings.Contains(text, session) {
		t.Error(text)
	}
	if encoded, _ := json.Marshal(reply); !strings.Contains(string(encoded), session) {
		t.Error("the server needs it")
	}
	for _, bad := range []string{"", " \n", "s3cret s3cret", "s3cret\r\nx: y", "s3cret\u00e9"} {
		if _, err := New("http://localhost", WithToken(bad)); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Error(err)
		}
	}
}

func TestATokenIsSentOnlyWhereNobodyCanReadIt(t *testing.T) {
	for _, safe := range []string{"http://localhost:1", "http://a.localhost", "http://127.0.0.1:1", "http://[::1]:1", "https://n1.example"} {
		if _, err := New(safe, WithToken("s3cret")); err != nil {
			t.Error(err)
		}
	}
	for _, open := range []string{"http://n1.example:1", "http://10.0.0.1:1", "http://localhost.example", "http://a.localhost,http://b"} {
		if _, err := New(open, WithToken("s3cret")); err == nil || !strings.Contains(err.Error(), "https://") {
			t.Error(open, err)
		}
	}
}

func TestKeyValuesAreEscapedAndSortedAsPackageJSONDoes(t *testing.T) {
	plain := map[string]any{"": "", "\u2028": "\u2028"}
	for character := range rune(256) {
		plain["k"+string(character)] = string(character)
	}
	want, _ := json.Marshal(plain)
	if got, err := KV(plain).MarshalJSON(); string(got) != string(want) {
		t.Errorf("%s: %v", got, err)
	}
}
