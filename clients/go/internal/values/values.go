// Package values encodes and decodes the typed values of key values.
package values

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// TimeLayout has a fixed length, so that texts of times have the order of the times.
const TimeLayout = "2006-01-02T15:04:05.000Z"

// ErrInvalidUTF8: JSON would replace the wrong bytes, so that different texts would become the same.
var ErrInvalidUTF8 = errors.New("a string must be valid UTF-8; encode other bytes, for example in base64")

// AppendString appends what [json.Marshal] returns, but without reflection if nothing has to be escaped.
func AppendString(to []byte, text string) []byte {
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) || strings.ContainsAny(text, `"\<>&`) {
		escaped, _ := json.Marshal(text)
		return append(to, escaped...)
	}
	return append(append(append(slices.Grow(to, len(text)+2), '"'), text...), '"')
}

// Wildcard stands for willow.Any.
type Wildcard struct{}

// Encode returns the JSON of a value, with its type unless that is implied.
func Encode(value any) ([]byte, error) {
	switch value := value.(type) {
	case nil:
		// Removes a key from metadata.
		return []byte("null"), nil
	case Wildcard:
		return []byte(`{"any":true}`), nil
	case time.Time:
		return json.Marshal(value.UTC().Format(TimeLayout))
	}
	typed := reflect.ValueOf(value)
	switch kind := typed.Kind(); kind {
	case reflect.String:
		if !utf8.ValidString(typed.String()) {
			return nil, ErrInvalidUTF8
		}
		return AppendString(nil, typed.String()), nil
	case reflect.Bool:
		return strconv.AppendBool(nil, typed.Bool()), nil
	case reflect.Int, reflect.Int64:
		return strconv.AppendInt(nil, typed.Int(), 10), nil
	case reflect.Int8, reflect.Int16, reflect.Int32:
		return fmt.Appendf(nil, `{"i%d":%d}`, typed.Type().Bits(), typed.Int()), nil
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return fmt.Appendf(nil, `{"u%d":%d}`, typed.Type().Bits(), typed.Uint()), nil
	case reflect.Float32, reflect.Float64:
		return encodeFloat(typed.Float(), typed.Type().Bits())
	default:
		return nil, fmt.Errorf("%T has no type in Willow; use a string, a bool, a number, a time or willow.Any", value)
	}
}

// encodeFloat names the type of a whole number. Otherwise, it would be an integer for Willow.
func encodeFloat(value float64, bits int) ([]byte, error) {
	if math.IsNaN(value) || math.IsInf(value, 0) {
		return nil, errors.New("a number must be finite")
	}
	if bits == 32 {
		return fmt.Appendf(nil, `{"f32":%s}`, strconv.FormatFloat(value, 'g', -1, 64)), nil
	}
	text := strconv.FormatFloat(value, 'g', -1, 64)
	if value == math.Trunc(value) {
		return fmt.Appendf(nil, `{"f64":%s}`, text), nil
	}
	return []byte(text), nil
}

// Decode returns the Go value of a typed value.
func Decode(data []byte) (any, error) {
	data = bytes.TrimSpace(data)
	if len(data) == 0 {
		return nil, errors.New("there is none")
	}
	switch data[0] {
	case '"':
		var text string
		err := json.Unmarshal(data, &text)
		return text, err
	case 'n':
		return nil, nil
	case 't', 'f':
		return strconv.ParseBool(string(data))
	case '{':
		return decodeTyped(data)
	}
	if bytes.ContainsAny(data, ".eE") {
		return strconv.ParseFloat(string(data), 64)
	}
	return strconv.ParseInt(string(data), 10, 64)
}

// decodeTyped reads a value that names its type, such as {"u8": 4}.
func decodeTyped(data []byte) (any, error) {
	var named map[string]json.RawMessage
	if err := json.Unmarshal(data, &named); err != nil {
		return nil, err
	}
	if len(named) != 1 {
		return nil, fmt.Errorf("%s does not name one type", data)
	}
	for name, value := range named {
		into, known := map[string]any{
			"bool": new(bool), "string": new(string), "u8": new(uint8), "u16": new(uint16), "u32": new(uint32),
			"u64": new(uint64), "i8": new(int8), "i16": new(int16), "i32": new(int32), "i64": new(int64),
			"f32": new(float32), "f64": new(float64), "any": new(bool),
		}[name]
		if !known {
			return nil, fmt.Errorf("this client does not know the type %q", name)
		}
		if err := json.Unmarshal(value, into); err != nil {
			return nil, err
		}
		if name == "any" {
			return Wildcard{}, nil
		}
		return reflect.ValueOf(into).Elem().Interface(), nil
	}
	return nil, nil
}
