package willow

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/willow-project/willow/clients/go/internal/values"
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
			err = values.ErrInvalidUTF8
		}
		if err != nil {
			return nil, fmt.Errorf("the value of the key %q: %w", key, err)
		}
		if i > 0 {
			object = append(object, ',')
		}
		object = append(append(values.AppendString(object, key), ':'), encoded...)
	}
	return append(object, '}'), nil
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
	if _, isWildcard := value.(wildcard); isWildcard {
		value = values.Wildcard{}
	}
	return values.Encode(value)
}

func decodeValue(data []byte) (any, error) {
	value, err := values.Decode(data)
	if _, isWildcard := value.(values.Wildcard); isWildcard {
		value = Any
	}
	return value, err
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

// Costs are amounts by unit, such as Costs{"tokens": 1500}. Rules with that unit count them. They are also a [HoldOption].
type Costs map[string]uint64
