package willow

import (
	"fmt"
	"strings"
)

// A ReasonKind says why consumers get no items from a channel.
type ReasonKind string

// The values of ReasonKind.
const (
	// It has no waiting items.
	ReasonEmpty ReasonKind = "empty"
	// Its items are delayed.
	ReasonNotDue ReasonKind = "not_due"
	// It is paused.
	ReasonPaused ReasonKind = "paused"
	// It has taints, so only consumers that tolerate them get items.
	ReasonTainted ReasonKind = "tainted"
	// There is not enough capacity under some limits.
	ReasonLimited ReasonKind = "limited"
	// No waiting consumer matches, by its query and its tolerations.
	ReasonNoConsumerMatches ReasonKind = "no_consumer_matches"
	// An updatable item is in flight. The next one waits until it is done.
	ReasonInFlight ReasonKind = "in_flight"
)

// Reason is a reason why consumers get no items from a channel, with the facts that belong to it.
type Reason struct {
	// What the reason is. A newer server may have others.
	Reason ReasonKind `json:"reason"`
	// With ReasonNotDue: the time until the first of them can be delivered. Willow checks the first 5,000.
	DueIn *Millis `json:"due_in_ms,omitzero"`
	// With ReasonPaused: the pauses.
	Pauses []PauseScope `json:"pauses,omitzero"`
	// With ReasonTainted: all of its taints, also those for queries.
	Taints []Taint `json:"taints,omitzero"`
	// With ReasonTainted: the queries that match the channel and have taints.
	ByQuery []QueryTaints `json:"by_query,omitzero"`
	// With ReasonLimited: the limits.
	DeniedBy []Blocking `json:"denied_by,omitzero"`
	// With ReasonNoConsumerMatches: how many consumers wait for an item of this queue.
	Waiting *uint64 `json:"waiting,omitzero"`
	// With ReasonInFlight: the number of items.
	Items *uint64 `json:"items,omitzero"`
}

// String says it in a few words, such as "limited by per-branch (1 of 1 in use)".
func (r Reason) String() string {
	switch r.Reason {
	case ReasonEmpty:
		return "it has no waiting items"
	case ReasonNotDue:
		if r.DueIn != nil {
			return fmt.Sprintf("its next item is delayed for %s", r.DueIn.Duration())
		}
		return "its items are delayed"
	case ReasonPaused:
		return "it is paused"
	case ReasonTainted:
		taints := make([]string, len(r.Taints))
		for i, taint := range r.Taints {
			taints[i] = taint.Key
		}
		return "tainted by " + strings.Join(taints, ", ")
	case ReasonLimited:
		if len(r.DeniedBy) == 0 {
			return "limited by a rule that you may not read"
		}
		limits := make([]string, len(r.DeniedBy))
		for i, limit := range r.DeniedBy {
			limits[i] = fmt.Sprintf("%s (%d of %d in use)", limit.RuleName, limit.Used, limit.Limit)
			if limit.Unit != "" {
				limits[i] = fmt.Sprintf("%s (needs %d %s, %d of %d in use)", limit.RuleName, limit.Requested, limit.Unit, limit.Used, limit.Limit)
			}
		}
		return "limited by " + strings.Join(limits, ", ")
	case ReasonNoConsumerMatches:
		return "no waiting consumer matches"
	case ReasonInFlight:
		return "an earlier item is in flight"
	default:
		return string(r.Reason)
	}
}
