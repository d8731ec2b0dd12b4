package wire

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
)

type object = map[string]json.RawMessage

// defaults are those that a producer sends beside the data. clients/conformance/tasks/README.md has their format.
type defaults struct {
	Values object          `json:"values"`
	Parts  []defaults      `json:"parts"`
	At     []string        `json:"at"`
	InData bool            `json:"in_data"`
	Whole  json.RawMessage `json:"whole"`
}

// WithDefaults returns data with the producer's defaults, except for the fields to which the type gives a value itself, in an
// UnmarshalJSON method. Defaults in another format are ignored.
func WithDefaults(data []byte, text string, of reflect.Type) []byte {
	var root defaults
	if text == "" || json.Unmarshal([]byte(text), &root) != nil || !json.Valid(data) {
		return data
	}
	isOmitted := areEqual(root.Whole, data)
	if root.InData {
		data = root.apply(data, reflect.Value{}, func(members object, name string, value []byte, _ reflect.Value) {
			if areEqual(members[name], value) {
				delete(members, name)
			}
		})
	}
	if isOmitted {
		if known := knownPart(of, data); fits(of, known) {
			data = known
		}
	}
	probe := reflect.New(of)
	// The caller reports an invalid input.
	_ = unmarshalOpaque(data, probe.Interface())
	fill := func(isStrict bool) []byte {
		return root.apply(data, probe, func(members object, name string, value []byte, decoded reflect.Value) {
			own := memberOf(decoded, name)
			isWanted := root.InData && !isStrict || !lacksField(decoded, name)
			if members[name] != nil || !isWanted || own.IsValid() && !own.IsZero() {
				return
			}
			if members[name] = value; isStrict && own.IsValid() {
				members[name] = knownPart(own.Type(), value)
			}
		})
	}
	// An UnmarshalJSON method may read a field that its struct lacks, or refuse it as that of a newer version.
	full, known := fill(false), fill(true)
	if !bytes.Equal(full, known) && !fits(of, full) && fits(of, known) {
		return known
	}
	return full
}

func fits(of reflect.Type, data []byte) bool {
	return Unmarshal(data, reflect.New(of).Interface()) == nil
}

// knownPart returns JSON without the fields that make the structs of a type refuse it.
func knownPart(of reflect.Type, data []byte) []byte {
	if fits(of, data) {
		return data
	}
	data = editMembers(of, data, knownPart)
	var members object
	if of.Kind() != reflect.Struct || json.Unmarshal(data, &members) != nil || members == nil {
		return data
	}
	maps.DeleteFunc(members, func(name string, _ json.RawMessage) bool { return lacksField(reflect.Zero(of), name) })
	return textOf(members)
}

// apply edits valid JSON, so nothing in it fails. change gets each default with its object, and what that was decoded to, if anything.
func (d defaults) apply(data []byte, decoded reflect.Value, change func(object, string, []byte, reflect.Value)) []byte {
	for decoded.Kind() == reflect.Pointer {
		decoded = decoded.Elem()
	}
	var forAll *defaults
	parts := map[string]*defaults{}
	for _, part := range d.Parts {
		if part.At == nil {
			forAll = &part
		}
		for _, name := range part.At {
			parts[name] = &part
		}
	}
	inside := func(name string, _ int, value []byte) ([]byte, error) {
		if part := cmp.Or(parts[name], forAll); part != nil {
			value = part.apply(value, memberOf(decoded, name), change)
		}
		return value, nil
	}
	if len(d.Parts) > 0 {
		data, _ = edit(data, '{', inside)
		data, _ = edit(data, '[', func(_ string, at int, value []byte) ([]byte, error) { return inside(strconv.Itoa(at), at, value) })
	}
	var members object
	if len(d.Values) == 0 || json.Unmarshal(data, &members) != nil || members == nil {
		return data
	}
	for name, value := range d.Values {
		change(members, name, value, decoded)
	}
	return textOf(members)
}

// textOf keeps the text of the members. Package json would reformat what a json.RawMessage gets.
func textOf(members object) []byte {
	var pairs [][]byte
	for _, name := range slices.Sorted(maps.Keys(members)) {
		quoted, _ := json.Marshal(name)
		pairs = append(pairs, slices.Concat(quoted, []byte(":"), members[name]))
	}
	return slices.Concat([]byte("{"), bytes.Join(pairs, []byte(",")), []byte("}"))
}

func memberOf(value reflect.Value, name string) (member reflect.Value) {
	switch value.Kind() {
	case reflect.Struct:
		fields := fieldsOf(value.Type())
		if at := findField(fields, name); at >= 0 {
			// An embedded pointer can be nil.
			member, _ = value.FieldByIndexErr(fields[at].index)
		}
	case reflect.Slice, reflect.Array:
		if at, err := strconv.Atoi(name); err == nil && at >= 0 && at < value.Len() {
			member = value.Index(at)
		}
	case reflect.Map:
		if key := value.Type().Key(); key.Kind() == reflect.String {
			member = value.MapIndex(reflect.ValueOf(name).Convert(key))
		}
	}
	return member
}

func lacksField(value reflect.Value, name string) bool {
	if value.Kind() != reflect.Struct {
		return false
	}
	fields := fieldsOf(value.Type())
	return len(fields) > 0 && findField(fields, name) < 0
}

func areEqual(one, other []byte) bool {
	parse := func(data []byte) (value any, err error) {
		decoder := json.NewDecoder(bytes.NewReader(data))
		decoder.UseNumber()
		err = decoder.Decode(&value)
		return value, err
	}
	a, errA := parse(one)
	b, errB := parse(other)
	return errA == nil && errB == nil && reflect.DeepEqual(a, b)
}
