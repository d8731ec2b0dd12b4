package wire

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

type base struct {
	Wait   time.Duration `json:"wait"`
	Hidden time.Duration `json:"tags"`
}

type step struct {
	Name  string         `json:"name" willow:"required"`
	Pause *time.Duration `json:"pause,omitempty"`
	Next  *step          `json:"next,omitempty"`
}

type order struct {
	base
	Tags   []string              `json:"tags"`
	Steps  []step                `json:"steps"`
	ByID   map[int]time.Duration `json:"by_id"`
	Extra  any                   `json:"extra"`
	Blob   []byte                `json:"blob"`
	Raw    json.RawMessage       `json:"raw"`
	Quoted time.Duration         `json:"quoted,string"`
	Cache  []int                 `json:"-"`
}

var orderShape = ShapeOf(reflect.TypeFor[order](), []string{"removed"})

func TestZeroValuesAreEmptyAndNotListed(t *testing.T) {
	got, err := Marshal(&order{}, orderShape)
	const want = `{"wait":"PT0S","tags":[],"steps":[],"by_id":{},"extra":null,"blob":"","raw":null,"quoted":"0"}`
	if string(got.JSON) != want || !slices.Equal(got.Fields, []string{"wait#duration"}) {
		t.Error(string(got.JSON), got.Fields, err)
	}
}

func TestDurationsAreConvertedAtAnyDepth(t *testing.T) {
	sent := order{
		base: base{Wait: 30 * time.Second}, Tags: []string{"<a>"}, Steps: []step{{Name: "a"}, {Name: "b", Pause: new(-time.Minute)}},
		ByID: map[int]time.Duration{-7: day + 500*time.Millisecond}, Extra: map[string]any{"in": time.Hour}, Blob: []byte{1},
		Raw: []byte("[1]"), Quoted: 5,
	}
	got, err := Marshal(&sent, orderShape)
	const want = `{"wait":"PT30S","tags":["<a>"],"steps":[{"name":"a"},{"name":"b","pause":"-PT1M"}],"by_id":{"-7":"P1DT0.5S"},` +
		`"extra":{"in":"PT1H"},"blob":"AQ==","raw":[1],"quoted":"5"}`
	const fields = "blob by_id by_id#duration extra quoted raw steps steps.name steps.pause tags wait"
	if string(got.JSON) != want || strings.Join(got.Fields, " ") != fields {
		t.Error(string(got.JSON), got.Fields, err)
	}
	var received order
	sent.Extra = map[string]any{"in": "PT1H"}
	if err := Unmarshal(got.JSON, &received); !reflect.DeepEqual(received, sent) {
		t.Errorf("%+v %v", received, err)
	}
}

func TestUntypedDataHasAListOnlyForBareDurations(t *testing.T) {
	for _, test := range []struct {
		value any
		want  []string
	}{
		{[]any{1}, nil},
		{map[string]int{"a": 1}, nil},
		{map[string]any{"a": 1, "wait": day}, nil},
		{[]time.Duration{day}, []string{"#duration"}},
	} {
		got, err := Marshal(&test.value, ShapeOf(reflect.TypeOf(test.value), nil))
		if err != nil || !reflect.DeepEqual(got.Fields, test.want) {
			t.Errorf("%v: %#v %v", test.value, got.Fields, err)
		}
	}
}

func TestEveryDurationArrivesEqual(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	durations := []time.Duration{0, 1, 10 * time.Second, day, math.MinInt64, math.MaxInt64}
	for range 1000 {
		durations = append(durations, time.Duration(random.Uint64())>>random.IntN(64))
	}
	var received []time.Duration
	sent, _ := Marshal(&durations, nil)
	if err := Unmarshal(sent.JSON, &received); !slices.Equal(received, durations) {
		t.Error(err)
	}
}

func TestWhatAReaderAcceptsAndRefuses(t *testing.T) {
	for data, want := range map[string]string{
		` { "WAIT" : 30000000000 , "steps" : [ {"name": "", "next": null, "pause": null} ] } `: "",
		`{"wait": "PT30S", "unknown": 1}`:        "",
		`{"wait": "P1M"}`:                        `the field "wait": "P1M" is not an ISO 8601 duration`,
		`{"wait": "P300Y"}`:                      "at most 292 years",
		`{"wait": true}`:                         "cannot unmarshal bool",
		`{"steps": [{}]}`:                        `the field "steps": the field "name" is required`,
		`{"steps": [{"name": null}]}`:            `"name" is required`,
		`{"steps": [{"name": "a", "next": {}}]}`: `the field "next": the field "name" is required`,
		`{"wait"`:                                "unexpected end",
	} {
		var got order
		err := Unmarshal([]byte(data), &got)
		if want == "" && (err != nil || got.Wait != 30*time.Second) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Error(data, got.Wait, err)
		}
	}
}

func TestAProducerNoticesWhatWouldNotArrive(t *testing.T) {
	type optional struct {
		ID *int `willow:"required"`
	}
	if _, err := Marshal(&optional{}, nil); err == nil {
		t.Error("a required field is null")
	}
	if got, _ := Marshal(&map[string][]string{"a": {"é", "\xc3"}}, nil); got.InvalidText != "\xc3" {
		t.Errorf("%q", got.InvalidText)
	}
	sent := time.Date(1880, 1, 1, 0, 0, 0, 0, time.FixedZone("LMT", 53*60+28))
	var received time.Time
	if got, _ := Marshal(&sent, nil); Unmarshal(got.JSON, &received) != nil || !received.Equal(sent) {
		t.Error(received)
	}
}

func TestAShapeKnowsItsFieldsAndWhatItTakesWhole(t *testing.T) {
	for path, want := range map[string]bool{
		"wait": true, "Wait": true, "steps.next.name": true, "extra.a.b": true, "by_id.7": true, "removed.x": true, "new#duration": true,
		"steps.next.next.next.new": true, "new": false, "steps.new": false, "Cache": false, "waits": false,
	} {
		if orderShape.Knows(path) != want {
			t.Error(path, !want)
		}
	}
	if !slices.Contains(orderShape.Paths, "removed") || slices.Contains(orderShape.Paths, "steps.next.next.next.name") {
		t.Error(orderShape.Paths)
	}
	if ShapeOf(reflect.TypeFor[[]map[string]int](), nil).IsTyped() || ShapeOf(reflect.TypeFor[struct{}](), nil).Knows("new") {
		t.Error("only free keys are untyped")
	}
}

func TestALargeShapeStaysWithinTheBound(t *testing.T) {
	type wide struct{ A, B, C, D, E, F, G *wide }
	if shape := ShapeOf(reflect.TypeFor[wide](), nil); len(shape.Paths) != 7+7*7 || !shape.Knows("A.B.C") || shape.Knows("A.H") {
		t.Error(shape.Paths)
	}
}

func TestTheSchemaChangesOnlyWithTheTypes(t *testing.T) {
	schema := func(value any) string { return ShapeOf(reflect.TypeOf(value), nil).Schema }
	if schema(struct{ A, B int }{}) != schema(struct{ B, A int }{}) || schema(struct{ A int64 }{}) == schema(struct{ A time.Duration }{}) {
		t.Error("the order matters, or the type does not")
	}
}

func TestHasLooksThroughArrays(t *testing.T) {
	for path, want := range map[string]bool{"a": true, "a.b": true, "a.c": false, "b": false, "a.b.c": false} {
		if Has([]byte(`{"a": [{}, {"b": 0}]}`), path) != want {
			t.Error(path, !want)
		}
	}
}
