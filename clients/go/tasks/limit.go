package tasks

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// A Limit bounds the jobs of a task across all workers. Set either Concurrency, or Rate and Window. A job that has to wait for a
// limit stays in the queue, and takes no slot of a worker.
type Limit[In any] struct {
	// How many jobs, or how much cost, may run at the same time.
	Concurrency int
	// How many jobs, or how much cost, may start within any Window.
	Rate   int
	Window time.Duration
	// Keys whose values each get the whole limit, such as "tenant".
	Per []string
	// Estimates what a job counts. The default is 1. [Job.Used] corrects the estimate.
	Cost func(In) int
	// Shares the limit with the other tasks of the queue that declare it under this name.
	Name string
	// The unit of the cost. The default is Name, or else "cost".
	Unit string
}

var unitPattern = regexp.MustCompile(`^[\w./-]{0,64}$`)

// unit is empty if the limit counts the jobs of one task.
func (l Limit[In]) unit() string {
	if l.Cost != nil {
		return cmp.Or(l.Unit, l.Name, "cost")
	}
	return cmp.Or(l.Unit, l.Name)
}

func (t *Task[In, Out]) addLimit(limit Limit[In]) error {
	unit := limit.unit()
	isConcurrency := limit.Concurrency > 0 && limit.Rate == 0 && limit.Window == 0
	isRate := limit.Concurrency == 0 && limit.Rate > 0 && limit.Window > 0
	conflicts := func(other Limit[In]) bool { return other.unit() == unit && (other.Cost == nil) != (limit.Cost == nil) }
	switch {
	case !isConcurrency && !isRate:
		return errors.New("a limit needs either a positive Concurrency, or a positive Rate and Window; use two limits for both")
	case !unitPattern.MatchString(unit):
		return fmt.Errorf("the Unit or Name %q of a limit is not valid; use up to 64 ASCII letters, digits, _, -, . or /", unit)
	case unit == "weight":
		return errors.New(`the unit "weight" is reserved; give the limit another Unit`)
	case slices.ContainsFunc(t.limits, conflicts):
		return unitConflict(unit)
	}
	if limit.Cost != nil && !slices.Contains(t.meteredUnits, unit) {
		t.meteredUnits = append(t.meteredUnits, unit)
	}
	t.limits, t.keys, t.rules = append(t.limits, limit), append(t.keys, limit.Per...), append(t.rules, limit.rule(t.queue, t.name))
	return checkDuration("Window", limit.Window)
}

func unitConflict(unit string) error {
	return fmt.Errorf("two limits have different costs in the unit %q; give each its own Unit", unit)
}

func (t *Task[In, Out]) costs(input In) (costs willow.Costs, _ error) {
	for _, limit := range t.limits {
		unit, cost := limit.unit(), 1
		if unit == "" {
			continue
		}
		if limit.Cost != nil {
			cost = limit.Cost(input)
		}
		switch earlier, isSet := costs[unit]; {
		case cost < 0:
			return nil, fmt.Errorf("%w: its cost in the unit %q is %d, but must be at least 0", ErrInvalidInput, unit, cost)
		case isSet && earlier != uint64(cost):
			return nil, unitConflict(unit)
		case costs == nil:
			costs = willow.Costs{}
		}
		costs[unit] = uint64(cost)
	}
	return costs, nil
}

const (
	queueNameKey = "_willow_queue_name"
	// defaultMarker separates the stem of a rule's name from the limit that the code has declared.
	defaultMarker = ".default-"
	// maxStem leaves room for the marker and any limit in the 128 bytes of a name.
	maxStem = 99
)

// A rule enforces a limit. All languages derive the same one: see clients/conformance/tasks.
type rule struct {
	willow.CreateRuleRequest
	stem string
	// The Name of a shared limit.
	sharedAs string
}

// conflictsWith reports whether the server could keep only one of two different rules.
func (r rule) conflictsWith(other rule) bool {
	if r.Unit == other.Unit && r.Per == other.Per && maps.Equal(r.KeyValues, other.KeyValues) {
		return r.Name != other.Name
	}
	return r.stem == other.stem
}

// missingIn names a key or a cost without which the rule does not count an item, if there is one.
func (r rule) missingIn(item *willow.Item) string {
	for key, value := range r.KeyValues {
		if value == willow.Any && item.KeyValues[key] == nil {
			return "key " + key
		}
	}
	if _, hasCost := item.Costs[r.Unit]; r.Unit != "" && !hasCost {
		return "cost in " + r.Unit
	}
	return ""
}

func (l Limit[In]) rule(queue, task string) rule {
	request := willow.CreateRuleRequest{
		KeyValues: willow.KV{queueNameKey: queue}, Limit: willow.Limit(max(l.Concurrency, l.Rate)),
		Per: willow.MillisOf(l.Window), Unit: l.unit(),
	}
	if l.Name == "" {
		request.KeyValues[taskKey] = task
	}
	for _, key := range l.Per {
		request.KeyValues[key] = willow.Any
	}
	kind := "concurrency"
	if request.Per > 0 {
		kind = fmt.Sprintf("rate-%dms", request.Per)
	}
	stem := queue + "." + cmp.Or(l.Name, task) + "." + kind
	if request.Unit != "" {
		stem += "." + request.Unit
	}
	if len(l.Per) > 0 {
		stem += ".per-" + strings.Join(slices.Compact(slices.Sorted(slices.Values(l.Per))), "-")
	}
	if len(stem) > maxStem {
		suffix := fmt.Sprintf("-%.4x", sha256.Sum256([]byte(stem)))
		stem = strings.ToValidUTF8(stem[:maxStem-len(suffix)], "") + suffix
	}
	request.Name = stem + defaultMarker + request.Limit.String()
	return rule{request, stem, l.Name}
}
