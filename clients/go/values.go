package willow

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// KV has key values, by which everything in Willow is addressed, such as KV{"repo": "shop", "branch": "main"}.
//
// A value is its type and its data, so uint8(4) and 4 are different values:
//
//	Go                        Willow
//	string, and types of it   string
//	bool                      bool
//	int, int64                i64, the type of a plain number
//	int8, int16, int32        i8, i16, i32
//	uint, uint64              u64
//	uint8, uint16, uint32     u8, u16, u32
//	float64, float32          f64, f32
//	time.Time                 string: the time in UTC with milliseconds, so that times sort
//	Any                       the wildcard, for rules and overrides
//
// Decoded key values have the type of the left column that stands first. Large numbers stay exact.
type KV map[string]any

// Any is the wildcard: any value of a key. Only rules and overrides can have it.
const Any = wildcard("any")

type wildcard string

// timeLayout has a fixed length, so that texts of times have the order of the times.
const timeLayout = "2006-01-02T15:04:05.000Z"

// errNoText: JSON would replace the wrong bytes, so that different texts would become the same.
var errNoText = errors.New("a string must be valid UTF-8; encode other bytes, for example in base64")

// MarshalJSON writes the types of the values, too.
func (kv KV) MarshalJSON() ([]byte, error) {
	if kv == nil {
		return []byte("null"), nil
	}
	keys := slices.AppendSeq(make([]string, 0, 8), maps.Keys(kv))
	slices.Sort(keys)
	object := append(make([]byte, 0, 32*len(kv)), '{')
	for i, key := range keys {
		encoded, err := encodeValue(kv[key])
		if err == nil && !utf8.ValidString(key) {
			err = errNoText
		}
		if err != nil {
			return nil, fmt.Errorf("the value of the key %q: %w", key, err)
		}
		if i > 0 {
			object = append(object, ',')
		}
		object = append(append(appendString(object, key), ':'), encoded...)
	}
	return append(object, '}'), nil
}

// appendString appends what [json.Marshal] returns, but without reflection if nothing has to be escaped.
func appendString(to []byte, text string) []byte {
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) || strings.ContainsAny(text, `"\<>&`) {
		escaped, _ := json.Marshal(text)
		return append(to, escaped...)
	}
	return append(append(append(slices.Grow(to, len(text)+2), '"'), text...), '"')
}

// UnmarshalJSON reads typed values.
func (kv *KV) UnmarshalJSON(data []byte) error {
	var values map[string]json.RawMessage
	if err := json.Unmarshal(data, &values); err != nil {
		return err
	}
	if values == nil {
		return nil
	}
	decoded := make(KV, len(values))
	for key, value := range values {
		typed, err := decodeValue(value)
		if err != nil {
			return fmt.Errorf("the value of the key %q: %w", key, err)
		}
		decoded[key] = typed
	}
	*kv = decoded
	return nil
}

func encodeValue(value any) ([]byte, error) {
	switch value := value.(type) {
	case nil:
		// Removes a key from metadata.
		return []byte("null"), nil
	case wildcard:
		return []byte(`{"any":true}`), nil
	case time.Time:
		return json.Marshal(value.UTC().Format(timeLayout))
	}
	typed := reflect.ValueOf(value)
	switch kind := typed.Kind(); kind {
	case reflect.String:
		if !utf8.ValidString(typed.String()) {
			return nil, errNoText
		}
		return appendString(nil, typed.String()), nil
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

// decodeValue returns the Go value of a typed value.
func decodeValue(data []byte) (any, error) {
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
			return Any, nil
		}
		return reflect.ValueOf(into).Elem().Interface(), nil
	}
	return nil, nil
}

// An ID identifies a resource. It is written as a UUID.
type ID string

// A SessionID is the secret that identifies a session: any client that knows it can use the locks of the session. So it
// does not print itself. string(id) is the secret.
type SessionID string

// String hides the secret.
func (SessionID) String() string { return "SessionID(…)" }

// GoString hides the secret.
func (SessionID) GoString() string { return "SessionID(…)" }

// A LeaseToken identifies one delivery of an item. Pass it on unchanged.
type LeaseToken string

// Millis is a time in milliseconds, as the API has it: willow.MillisOf(2*time.Second), or 2000.
type Millis uint64

// MillisOf converts a duration. A part of a millisecond counts as a whole one, and a negative duration as none.
func MillisOf(duration time.Duration) Millis {
	if duration <= 0 {
		return 0
	}
	return Millis((duration-1)/time.Millisecond) + 1
}

// Duration converts the time. The longest duration stands for all longer times.
func (m Millis) Duration() time.Duration {
	if m > Millis(math.MaxInt64/time.Millisecond) {
		return math.MaxInt64
	}
	return time.Duration(m) * time.Millisecond
}

// Limit is a number, or Unlimited.
type Limit uint64

// Unlimited is no limit.
const Unlimited Limit = math.MaxUint64

// MarshalJSON writes Unlimited as a word.
func (l Limit) MarshalJSON() ([]byte, error) {
	if l == Unlimited {
		return []byte(`"unlimited"`), nil
	}
	return strconv.AppendUint(nil, uint64(l), 10), nil
}

// UnmarshalJSON reads a number or a word.
func (l *Limit) UnmarshalJSON(data []byte) error {
	if string(data) == `"unlimited"` {
		*l = Unlimited
		return nil
	}
	return json.Unmarshal(data, (*uint64)(l))
}

// String returns the number, or unlimited.
func (l Limit) String() string {
	if l == Unlimited {
		return "unlimited"
	}
	return strconv.FormatUint(uint64(l), 10)
}
