package willow

import "encoding/json"

// A DequeueOrder says which matching channel goes first. Use one of OrderOldest, OrderPriority, OrderRandom and
// OrderLongestIdle, or set one field.
type DequeueOrder struct {
	// Channels take turns. The cursor remembers whose turn it is.
	RoundRobin *RoundRobin `json:"round_robin,omitzero"`
	// In the order of these keys, or of metadata as metadata.<key>. At most 8 keys.
	OrderBy []OrderBy `json:"order_by,omitzero"`
	// The values of a key take turns, such as one item for each namespace, however many a namespace has queued.
	Fair *Fair `json:"fair,omitzero"`

	name string
}

var (
	// OrderOldest takes the item that was enqueued first.
	OrderOldest = &DequeueOrder{name: "oldest"}
	// OrderPriority takes the item with the highest priority. Among equals, the oldest item goes first. This is
	// the default.
	OrderPriority = &DequeueOrder{name: "priority"}
	// OrderRandom takes the item of a random channel.
	OrderRandom = &DequeueOrder{name: "random"}
	// OrderLongestIdle takes the item of the channel that had no delivery for the longest time.
	OrderLongestIdle = &DequeueOrder{name: "longest_idle"}
)

// FairBy lets the values of a key take turns.
func FairBy(key string) *DequeueOrder { return &DequeueOrder{Fair: &Fair{Key: key}} }

// MarshalJSON writes a word or an object.
func (o DequeueOrder) MarshalJSON() ([]byte, error) {
	type fields DequeueOrder
	return wordOr(o.name, fields(o))
}

// UnmarshalJSON reads a word or an object.
func (o *DequeueOrder) UnmarshalJSON(data []byte) error {
	type fields DequeueOrder
	return readWordOr(data, &o.name, (*fields)(o))
}

// Fair names a key whose values take turns.
type Fair struct {
	// The key, or metadata. and a metadata key.
	Key string `json:"key"`
	// Values that have more than one turn in a row. At most 100.
	Weights []FairWeight `json:"weights,omitzero"`
}

// MarshalJSON writes only the key if there are no weights.
func (f Fair) MarshalJSON() ([]byte, error) {
	type fields Fair
	if f.Weights == nil {
		return json.Marshal(f.Key)
	}
	return json.Marshal(fields(f))
}

// UnmarshalJSON reads a key or an object.
func (f *Fair) UnmarshalJSON(data []byte) error {
	type fields Fair
	return readWordOr(data, &f.Key, (*fields)(f))
}

// FairWeight says how many turns in a row a value has.
type FairWeight struct {
	// The value, as in [KV].
	Value any
	// The number of its turns. All other values have one.
	Weight uint32
}

type wireWeight struct {
	Value  typed  `json:"value"`
	Weight uint32 `json:"weight"`
}

// MarshalJSON writes the type of the value, too.
func (w FairWeight) MarshalJSON() ([]byte, error) {
	return json.Marshal(wireWeight{typed{w.Value}, w.Weight})
}

// UnmarshalJSON reads a typed value.
func (w *FairWeight) UnmarshalJSON(data []byte) error {
	var wire wireWeight
	err := json.Unmarshal(data, &wire)
	*w = FairWeight{wire.Value.value, wire.Weight}
	return err
}

// A Pick says how to pick some of the matches: PickRandom, or one after the other.
type Pick struct {
	// One after the other. The cursor remembers the last one.
	RoundRobin *RoundRobin `json:"round_robin,omitzero"`

	name string
}

// PickRandom picks at random. All matches have the same chance.
var PickRandom = &Pick{name: "random"}

// MarshalJSON writes a word or an object.
func (p Pick) MarshalJSON() ([]byte, error) {
	type fields Pick
	return wordOr(p.name, fields(p))
}

// UnmarshalJSON reads a word or an object.
func (p *Pick) UnmarshalJSON(data []byte) error {
	type fields Pick
	return readWordOr(data, &p.name, (*fields)(p))
}

func wordOr(word string, fields any) ([]byte, error) {
	if word != "" {
		return json.Marshal(word)
	}
	return json.Marshal(fields)
}

func readWordOr(data []byte, word *string, fields any) error {
	if len(data) > 0 && data[0] == '"' {
		return json.Unmarshal(data, word)
	}
	return json.Unmarshal(data, fields)
}
