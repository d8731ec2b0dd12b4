package willow

import "encoding/json"

// EnqueueResult is what became of one item of a batch. It has either Error or the other fields.
type EnqueueResult struct {
	// The item.
	Item ID `json:"item,omitzero"`
	// Its channel.
	Channel ID `json:"channel,omitzero"`
	// The item's current revision.
	Revision uint64 `json:"revision,omitzero"`
	// Whether it is new.
	Status EnqueueStatus `json:"status,omitzero"`
	// Why it was not added.
	Error *Error `json:"error,omitzero"`
	// Whether one of its costs is more than a limit allows at all. It then waits until that limit is raised.
	CostExceedsLimit bool `json:"cost_exceeds_limit,omitzero"`
}

// FacetValue is a value that some matches have.
type FacetValue struct {
	// The value, as in [KV].
	Value any
	// How many matches have it.
	Count uint64
}

type wireFacetValue struct {
	Value typed  `json:"value"`
	Count uint64 `json:"count"`
}

// MarshalJSON writes the type of the value, too.
func (v FacetValue) MarshalJSON() ([]byte, error) {
	return json.Marshal(wireFacetValue{typed{v.Value}, v.Count})
}

// UnmarshalJSON reads a typed value.
func (v *FacetValue) UnmarshalJSON(data []byte) error {
	var wire wireFacetValue
	err := json.Unmarshal(data, &wire)
	*v = FacetValue{wire.Value.value, wire.Count}
	return err
}
