package wire

import (
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"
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
		{`[{}]`, beside}:                                                      {true, 7},
		{`[{"dry": false, "days": 30}]`, beside}:                              {false, 30},
		{`[{"dry": true, "days": 30}]`, within}:                               {true, 7},
		{`[{"dry": false, "days": 0}]`, within}:                               {false, 0},
		{`[{"days": 1, "newer": 1}]`, `{"whole": [{"days": 1, "newer": 1}]}`}: {false, 1},
		{`[{}]`, `{"parts": 1}`}:                                              {false, 7},
	} {
		var got []*retention
		if err := Unmarshal(WithDefaults([]byte(given[0]), given[1], reflect.TypeOf(got)), &got); err != nil || *got[0] != expected {
			t.Errorf("%s: got %+v, %v", given, got[0], err)
		}
	}
}

// A renamed reads a field that its struct does not have.
type renamed struct{ Days int }

func (r *renamed) UnmarshalJSON(data []byte) error {
	var given struct{ Weeks int }
	err := json.Unmarshal(data, &given)
	r.Days = 7 * given.Weeks
	return err
}

func TestAStrictTypeDropsUnknownFieldsInsideADefault(t *testing.T) {
	type input struct {
		One   retention
		Many  map[string][]*retention
		Other renamed
	}
	const values = `{"one": {"days": 1, "newer": 1}, "many": {"a": [{"days": 2, "newer": 1}]}, "other": {"weeks": 2}}`
	expected := input{retention{Days: 1}, map[string][]*retention{"a": {{Days: 2}}}, renamed{14}}
	for data, text := range map[string]string{`{}`: `{"values": ` + values + `}`, values: `{"in_data": true, "values": ` + values + `}`} {
		var got input
		if err := Unmarshal(WithDefaults([]byte(data), text, reflect.TypeOf(got)), &got); err != nil || !reflect.DeepEqual(got, expected) {
			t.Errorf("%s: got %+v, %v", text, got, err)
		}
	}
	var got retention
	data := WithDefaults([]byte(`{"newer": 1}`), `{"in_data": true, "values": {"newer": 1}}`, reflect.TypeOf(got))
	if err := Unmarshal(data, &got); err != nil {
		t.Error(err)
	}
}

type paced struct {
	Pause time.Duration
	Level int
	Own   spelled
}

func (p *paced) UnmarshalJSON(data []byte) error {
	type plain paced
	decoded := plain{Level: 7}
	if err := json.Unmarshal(data, &decoded); err != nil {
		return err
	}
	*p = paced(decoded)
	return nil
}

// A spelled reads its duration itself.
type spelled struct{ Wait time.Duration }

func (s *spelled) UnmarshalJSON(data []byte) error {
	var given struct{ Wait string }
	err := json.Unmarshal(data, &given)
	s.Wait = time.Duration(len(given.Wait))
	return err
}

func TestATypeWithItsOwnDefaultsReadsDurations(t *testing.T) {
	const text = `{"parts": [{"values": {"pause": "PT30S", "level": 1, "own": {"wait": "PT1S"}}}]}`
	for data, pause := range map[string]time.Duration{`[{}]`: 30 * time.Second, `[{"pause": "PT1M"}]`: time.Minute, `[{"pause": 5}]`: 5} {
		var got []paced
		err := Unmarshal(WithDefaults([]byte(data), text, reflect.TypeOf(got)), &got)
		if err != nil || got[0] != (paced{pause, 7, spelled{4}}) {
			t.Errorf("%s: got %+v, %v", data, got, err)
		}
	}
	if Unmarshal([]byte(`{"pause": "soon"}`), new(paced)) == nil {
		t.Error("an invalid duration was accepted")
	}
}
