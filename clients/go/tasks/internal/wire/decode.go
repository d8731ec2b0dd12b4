package wire

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
)

// Unmarshal is the inverse of [Marshal]. It also reads a duration in nanoseconds, as earlier versions have sent it.
func Unmarshal(data []byte, pointer any) (err error) {
	if of := reflect.TypeOf(pointer); of != nil && json.Valid(data) {
		if data, err = read(of, data); err != nil {
			return err
		}
	}
	return unmarshalOpaque(data, pointer)
}

// unmarshalOpaque also serves an UnmarshalJSON method that leaves its durations to package json, as one that sets defaults does.
func unmarshalOpaque(data []byte, pointer any) error {
	err := json.Unmarshal(data, pointer)
	if of := reflect.TypeOf(pointer); err != nil && of != nil && json.Valid(data) {
		if edited := inNanoseconds(of, data); !bytes.Equal(edited, data) {
			return json.Unmarshal(edited, pointer)
		}
	}
	return err
}

// inNanoseconds converts the durations in valid JSON, except in the values that their types read as they are.
func inNanoseconds(of reflect.Type, data []byte) []byte {
	if of == durationType {
		if converted, err := read(of, data); err == nil {
			return converted
		}
	}
	if IsOpaque(of) && json.Unmarshal(data, reflect.New(of).Interface()) == nil {
		return data
	}
	return editMembers(of, data, inNanoseconds)
}

var typesToRead cache[bool]

// needsReading reports whether a type contains a duration or a required field.
func needsReading(of reflect.Type) bool {
	return typesToRead.get(of, func(of reflect.Type) bool { return containsSpecial(of, true, map[reflect.Type]bool{}) })
}

// HasDuration reports whether a type contains a duration that is written in ISO 8601.
func HasDuration(of reflect.Type) bool { return containsSpecial(of, false, map[reflect.Type]bool{}) }

func containsSpecial(of reflect.Type, countsRequired bool, seen map[reflect.Type]bool) bool {
	if seen[of] || IsOpaque(of) {
		return false
	}
	if seen[of] = true; hasElements(of) {
		return containsSpecial(of.Elem(), countsRequired, seen)
	}
	if of.Kind() == reflect.Struct {
		for _, field := range fieldsOf(of) {
			if countsRequired && field.isRequired || !field.isQuoted && containsSpecial(field.of, countsRequired, seen) {
				return true
			}
		}
	}
	return of == durationType
}

// read checks required fields, and returns the JSON that package json expects for a type.
func read(of reflect.Type, data []byte) ([]byte, error) {
	element := func(_ string, _ int, value []byte) ([]byte, error) { return read(of.Elem(), value) }
	switch {
	case !needsReading(of):
		return data, nil
	case of == durationType:
		var text *string
		if json.Unmarshal(data, &text) != nil || text == nil {
			return data, nil
		}
		duration, err := parseDuration(*text)
		return strconv.AppendInt(nil, int64(duration), 10), err
	case of.Kind() == reflect.Struct:
		return readFields(fieldsOf(of), data)
	case of.Kind() == reflect.Pointer:
		return read(of.Elem(), data)
	case of.Kind() == reflect.Map:
		return edit(data, '{', element)
	default:
		return edit(data, '[', element)
	}
}

func readFields(fields []field, data []byte) ([]byte, error) {
	isGiven := make([]bool, len(fields))
	edited, err := edit(data, '{', func(name string, _ int, member []byte) ([]byte, error) {
		at := findField(fields, name)
		if at < 0 || string(member) == null {
			return member, nil
		}
		if isGiven[at] = true; fields[at].isQuoted {
			return member, nil
		}
		member, err := read(fields[at].of, member)
		if err != nil {
			return nil, fmt.Errorf("the field %q: %w", name, err)
		}
		return member, nil
	})
	if err != nil || string(data) == null {
		return edited, err
	}
	for at, field := range fields {
		if field.isRequired && !isGiven[at] {
			return nil, fmt.Errorf("the field %q is required, but is missing or null", field.name)
		}
	}
	return edited, nil
}
