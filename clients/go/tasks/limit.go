package tasks

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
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
	// Shares the limit with all tasks that declare it under this name, in any queue or app.
	Name string
	// The unit of the cost. The default is Name, or else "cost".
	Unit string
	// Makes the limit a ceiling: [Job.Overloaded] lowers it, successes raise it again, and [Job.Down] opens its circuit breaker.
	// An adaptive Rate is always paced.
	Adaptive bool
	// Spreads the starts of a Rate evenly over the Window.
	Pace bool
	// How many jobs, or how much cost, a paced Rate lets start at once. It implies Pace. The default is 1.
	Burst int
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
	case limit.Burst < 0:
		return errors.New("the Burst of a limit is negative; leave it out for a burst of 1")
	case isConcurrency && (limit.Pace || limit.Burst > 0):
		return errors.New("a limit with Pace or Burst needs a Rate and a Window instead of a Concurrency")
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
	t.limits, t.keys = append(t.limits, limit), append(t.keys, limit.Per...)
	t.declaredLimits = append(t.declaredLimits, willow.DeclaredLimit{
		Limit: uint64(max(limit.Concurrency, limit.Rate)), Per: optionalMillis(limit.Window),
		PerKeys: slices.Compact(slices.Sorted(slices.Values(limit.Per))), Unit: unit, Name: limit.Name,
		Adaptive: limit.Adaptive, Pace: limit.Pace, Burst: uint64(limit.Burst),
	})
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

// missingIn names a key or a cost that the limits of the task need, and that only the producer of an item can know.
func (d *definition) missingIn(item *willow.Item) string {
	for _, limit := range d.declaredLimits {
		for _, key := range limit.PerKeys {
			if item.KeyValues[key] == nil {
				return "key " + key
			}
		}
	}
	for _, unit := range d.meteredUnits {
		if _, hasCost := item.Costs[unit]; !hasCost {
			return "cost in " + unit
		}
	}
	return ""
}
