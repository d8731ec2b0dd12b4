package wire

import (
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"testing"
)

func TestTheVectorsOfDefaults(t *testing.T) {
	var vectors struct {
		Defaults []struct{ Passed, Complete, Defaults json.RawMessage }
	}
	text, _ := os.ReadFile("../../../../conformance/tasks/vectors.json")
	if err := json.Unmarshal(text, &vectors); err != nil || len(vectors.Defaults) == 0 {
		t.Fatal("no vectors:", err)
	}
	for _, vector := range vectors.Defaults {
		if got := WithDefaults(vector.Passed, string(vector.Defaults), reflect.TypeFor[any]()); !areEqual(got, vector.Complete) {
			t.Errorf("got %s instead of %s", got, vector.Complete)
		}
	}
}

type retention struct {
	Dry  bool `json:"dry"`
	Days int  `json:"days"`
}

func (r *retention) UnmarshalJSON(data []byte) error {
	type plain retention
	r.Days = 7
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	return decoder.Decode((*plain)(r))
}

func TestATypeKeepsItsOwnDefaults(t *testing.T) {
	const beside = `{"parts": [{"values": {"dry": true, "days": 30, "newer": 1}}]}`
	const within = `{"parts": [{"values": {"dry": true, "days": 30}}], "in_data": true}`
	for given, expected := range map[[2]string]retention{
		{`[{}]`, beside}:                         {true, 7},
		{`[{"dry": false, "days": 30}]`, beside}: {false, 30},
		{`[{"dry": true, "days": 30}]`, within}:  {true, 7},
		{`[{"dry": false, "days": 0}]`, within}:  {false, 0},
		{`[{}]`, `{"parts": 1}`}:                 {false, 7},
	} {
		var got []*retention
		if err := Unmarshal(WithDefaults([]byte(given[0]), given[1], reflect.TypeOf(got)), &got); err != nil || *got[0] != expected {
			t.Errorf("%s: got %+v, %v", given, got[0], err)
		}
	}
}
