package willow

import (
	"bytes"
	"encoding/json"
	"errors"
)

// A Search says what to find, in which order, and how much of it. All fields are optional. A result must meet all
// conditions that you give. [Query] makes a Search from text, which is shorter. Fields need no quoting, and no extra
// call.
//
// Where other requests have a Search, only its conditions matter.
type Search struct {
	// Tests for the values of keys. All of them must be true. _willow_<field> stands for a field of the response, such as
	// _willow_state for the state of an item.
	Where map[string]Tests `json:"where,omitzero"`
	// All of these must be true.
	And []Filter `json:"and,omitzero"`
	// At least one of these must be true.
	Or []Filter `json:"or,omitzero"`
	// This must be false.
	Not *Filter `json:"not,omitzero"`
	// Only resources with these ids. At most 1000.
	IDs []ID `json:"ids,omitzero"`
	// How many pairs the key values may have. Reserved pairs, whose keys start with _, are not counted.
	KeyCount *KeyCount `json:"key_count,omitzero"`
	// Only rules and overrides that apply to these key values.
	Matching KV `json:"matching,omitzero"`
	// The order: at most 8 keys. The id decides between equals.
	OrderBy []OrderBy `json:"order_by,omitzero"`
	// The most results on a page. The default is 100, and the maximum is 1000.
	// Iterators such as [Queue.Items] read all pages. For the first N results, leave the loop after N.
	Limit uint32 `json:"limit,omitzero"`
	// The NextPageToken of the previous page. The rest of the query must be the same.
	PageToken string `json:"page_token,omitzero"`
	// Picks some of the matches, instead of OrderBy and PageToken.
	Pick *Pick `json:"pick,omitzero"`
	// Whether to count all matches.
	Count bool `json:"count,omitzero"`
	// Whether to say how the query was answered.
	Explain bool `json:"explain,omitzero"`

	// The text of a query that no server has read yet.
	text string
}

// Query makes a Search from the text of a query, such as `os = "linux" order by branch`. The first call that uses it
// lets the server read the text, and fails if the text has a mistake. See docs/reference/query-language.md.
//
// A Search is also an option of a worker: it takes only items whose key values match.
func Query(text string) *Search { return &Search{text: text} }

// MarshalJSON fails for a text that no server has read: without its conditions, it would match everything.
func (s Search) MarshalJSON() ([]byte, error) {
	if s.text != "" {
		return nil, errors.New("a text query must be parsed by a server first; see Client.ParseQuery")
	}
	type fields Search
	return json.Marshal(fields(s))
}

// Tests are tests for the value of one key. All of them must be true. Values have the types of [KV].
type Tests struct {
	// The value is equal. Numbers are equal if their mathematical values are: 4 equals uint8(4).
	Eq any
	// The key exists, and its value is not equal.
	Ne any
	// The value is of the same class, and less.
	Lt any
	// The value is of the same class, and less or equal.
	Lte any
	// The value is of the same class, and greater.
	Gt any
	// The value is of the same class, and greater or equal.
	Gte any
	// The value is equal to one of these.
	In []any
	// The value is a string that starts with this.
	Prefix *string
	// True if the key must exist, false if it must not.
	Exists *bool
	// The value has one of these types, such as "u8" or "string".
	Types []string
	// True if the value must be the wildcard itself, false if it must not.
	IsAny *bool
}

// wireTests has the values as JSON.
type wireTests struct {
	Eq     *typed   `json:"eq,omitzero"`
	Ne     *typed   `json:"ne,omitzero"`
	Lt     *typed   `json:"lt,omitzero"`
	Lte    *typed   `json:"lte,omitzero"`
	Gt     *typed   `json:"gt,omitzero"`
	Gte    *typed   `json:"gte,omitzero"`
	In     []typed  `json:"in,omitzero"`
	Prefix *string  `json:"prefix,omitzero"`
	Exists *bool    `json:"exists,omitzero"`
	Types  []string `json:"types,omitzero"`
	IsAny  *bool    `json:"is_any,omitzero"`
}

// typed is one value of key values.
type typed struct{ value any }

func (t typed) MarshalJSON() ([]byte, error) { return encodeValue(t.value) }

func (t *typed) UnmarshalJSON(data []byte) (err error) {
	t.value, err = decodeValue(data)
	return err
}

// MarshalJSON writes the types of the values, too.
func (t Tests) MarshalJSON() ([]byte, error) {
	pack := func(value any) *typed {
		if value == nil {
			return nil
		}
		return &typed{value}
	}
	wire := wireTests{
		Eq: pack(t.Eq), Ne: pack(t.Ne), Lt: pack(t.Lt), Lte: pack(t.Lte), Gt: pack(t.Gt), Gte: pack(t.Gte),
		Prefix: t.Prefix, Exists: t.Exists, Types: t.Types, IsAny: t.IsAny,
	}
	if t.In != nil {
		wire.In = make([]typed, len(t.In))
	}
	for i, value := range t.In {
		wire.In[i] = typed{value}
	}
	return json.Marshal(wire)
}

// UnmarshalJSON reads typed values.
func (t *Tests) UnmarshalJSON(data []byte) error {
	var wire wireTests
	decoder := json.NewDecoder(bytes.NewReader(data))
	// An unknown test must not be lost: see ParseQuery.
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&wire); err != nil {
		return err
	}
	unpack := func(packed *typed) any {
		if packed == nil {
			return nil
		}
		return packed.value
	}
	*t = Tests{
		Eq: unpack(wire.Eq), Ne: unpack(wire.Ne), Lt: unpack(wire.Lt), Lte: unpack(wire.Lte), Gt: unpack(wire.Gt),
		Gte: unpack(wire.Gte), Prefix: wire.Prefix, Exists: wire.Exists, Types: wire.Types, IsAny: wire.IsAny,
	}
	for _, value := range wire.In {
		t.In = append(t.In, value.value)
	}
	return nil
}
