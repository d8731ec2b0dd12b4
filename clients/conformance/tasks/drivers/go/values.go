package main

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"time"
	"unicode/utf16"

	"github.com/willow-project/willow/clients/go/tasks"
)

// values has one field of each type. The standard library has no sets, UUIDs and decimals.
type values struct {
	Text    string          `json:"text"`
	Integer int64           `json:"integer"`
	Blob    []byte          `json:"blob"`
	Tags    []string        `json:"tags"`
	Waits   []time.Duration `json:"waits"`
	Counts  map[string]int  `json:"counts"`
	Number  *float64        `json:"number"`
	At      *time.Time      `json:"at"`
	Wait    *time.Duration  `json:"wait"`
	Day     *tasks.Date     `json:"day"`
	UUID    *string         `json:"uuid"`
	Decimal *string         `json:"decimal"`
}

// description is the runner's form of values, which does not depend on the client's codec.
type description struct {
	Text    []rune    `json:"text"`
	Integer int64     `json:"integer,string"`
	Blob    string    `json:"blob"`
	Tags    []string  `json:"tags"`
	Waits   [][]int64 `json:"waits"`
	Counts  [][2]any  `json:"counts"`
	Number  string    `json:"number,omitempty"`
	At      []int64   `json:"at,omitempty"`
	Wait    []int64   `json:"wait,omitempty"`
	Day     string    `json:"day,omitempty"`
	UUID    *string   `json:"uuid,omitempty"`
	Decimal *string   `json:"decimal,omitempty"`
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func durationOf(parts []int64) time.Duration {
	return time.Duration(parts[0])*time.Second + time.Duration(parts[1])
}

func partsOf(duration time.Duration) []int64 {
	return []int64{int64(duration / time.Second), int64(duration % time.Second)}
}

// textOf keeps a surrogate as invalid UTF-8, which a conversion to string would replace.
func textOf(points []rune) string {
	var text []byte
	for _, point := range points {
		if utf16.IsSurrogate(point) {
			text = append(text, 0xe0|byte(point>>12), 0x80|byte(point>>6)&0x3f, 0x80|byte(point)&0x3f)
		} else {
			text = append(text, string(point)...)
		}
	}
	return string(text)
}

// values leaves empty slices and maps nil, as programs do.
func (d description) values() values {
	v := values{Text: textOf(d.Text), Integer: d.Integer, UUID: d.UUID, Decimal: d.Decimal}
	v.Blob = append(v.Blob, must(hex.DecodeString(d.Blob))...)
	v.Tags = append(v.Tags, d.Tags...)
	for _, parts := range d.Waits {
		v.Waits = append(v.Waits, durationOf(parts))
	}
	if len(d.Counts) > 0 {
		v.Counts = map[string]int{}
	}
	for _, entry := range d.Counts {
		v.Counts[entry[0].(string)] = int(entry[1].(float64))
	}
	if d.Number != "" {
		v.Number = new(must(strconv.ParseFloat(d.Number, 64)))
	}
	if d.At != nil {
		v.At = new(time.Unix(d.At[0], d.At[1]).In(time.FixedZone("", int(d.At[2]))))
	}
	if d.Wait != nil {
		v.Wait = new(durationOf(d.Wait))
	}
	if d.Day != "" {
		v.Day = new(tasks.DateOf(must(time.Parse(time.DateOnly, d.Day))))
	}
	return v
}

func (v values) describe() description {
	d := description{
		Text: append([]rune{}, []rune(v.Text)...), Integer: v.Integer, Blob: hex.EncodeToString(v.Blob),
		Tags: append([]string{}, v.Tags...), Waits: [][]int64{}, Counts: [][2]any{}, UUID: v.UUID, Decimal: v.Decimal,
	}
	for _, wait := range v.Waits {
		d.Waits = append(d.Waits, partsOf(wait))
	}
	for key, count := range v.Counts {
		d.Counts = append(d.Counts, [2]any{key, count})
	}
	if v.Number != nil {
		d.Number = fmt.Sprint(*v.Number)
	}
	if v.At != nil {
		d.At = []int64{v.At.Unix(), int64(v.At.Nanosecond())}
	}
	if v.Wait != nil {
		d.Wait = partsOf(*v.Wait)
	}
	if v.Day != nil {
		d.Day = v.Day.String()
	}
	return d
}
