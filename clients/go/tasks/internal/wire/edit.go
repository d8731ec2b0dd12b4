package wire

import (
	"bytes"
	"encoding/json"
	"reflect"
)

// edit replaces the members of an object or the elements of an array, and keeps their order. It returns other JSON unchanged,
// and so leaves it to package json to report a mismatch. open is '{' or '['.
func edit(data []byte, open json.Delim, replace func(name string, index int, value []byte) ([]byte, error)) ([]byte, error) {
	decoder := json.NewDecoder(bytes.NewReader(data))
	if first, _ := decoder.Token(); first != open {
		return data, nil
	}
	edited, copied := make([]byte, 0, len(data)), 0
	for index := 0; decoder.More(); index++ {
		var name string
		if open == '{' {
			token, err := decoder.Token()
			if err != nil {
				return nil, err
			}
			name, _ = token.(string)
		}
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return nil, err
		}
		replacement, err := replace(name, index, value)
		if err != nil {
			return nil, err
		}
		end := int(decoder.InputOffset())
		edited, copied = append(append(edited, data[copied:end-len(value)]...), replacement...), end
	}
	return append(edited, data[copied:]...), nil
}

// editMembers replaces the parts of valid JSON that belong to the fields or elements of a type, even if that is opaque.
func editMembers(of reflect.Type, data []byte, replace func(reflect.Type, []byte) []byte) []byte {
	element := func(_ string, _ int, value []byte) ([]byte, error) { return replace(of.Elem(), value), nil }
	switch of.Kind() {
	case reflect.Pointer:
		return replace(of.Elem(), data)
	case reflect.Slice, reflect.Array:
		data, _ = edit(data, '[', element)
	case reflect.Map:
		data, _ = edit(data, '{', element)
	case reflect.Struct:
		fields := fieldsOf(of)
		data, _ = edit(data, '{', func(name string, _ int, member []byte) ([]byte, error) {
			if at := findField(fields, name); at >= 0 && !fields[at].isQuoted {
				member = replace(fields[at].of, member)
			}
			return member, nil
		})
	}
	return data
}
