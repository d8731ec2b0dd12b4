package willow

import (
	"fmt"
	"maps"
	"regexp"
	"sync"
)

const (
	maxUnits  = 8
	maxAmount = 1e12
)

var unitPattern = regexp.MustCompile(`^[\w./-]{1,64}$`)

// Costs are amounts by unit, such as Costs{"tokens": 1500}. Rules with that unit count them. They are also a [HoldOption].
type Costs map[string]uint64

func (c Costs) changeHold(request *IncrementRequest) { request.Costs = c }

// ReportUsage says what this attempt has really used in total. When it ends, rate limits and quotas are corrected by the
// difference to its costs. A later amount replaces that of the same unit. "weight" corrects the rules without a unit.
//
// It only fails if a unit or an amount is not valid. The report is ignored then.
func (i *Item) ReportUsage(used Costs) error { return i.usage.report(used) }

// ReportUsage says what the work has really used, like [Item.ReportUsage]. It is sent with the release.
func (h *Hold) ReportUsage(used Costs) error { return h.usage.report(used) }

// usage is what work has reported as used.
type usage struct {
	mutex sync.Mutex
	used  Costs
}

// report validates the usage, because the server would refuse the whole settlement or release for it.
func (u *usage) report(used Costs) error {
	u.mutex.Lock()
	defer u.mutex.Unlock()
	merged, units := Costs{}, 0
	maps.Copy(merged, u.used)
	maps.Copy(merged, used)
	for unit, amount := range merged {
		if unit != "weight" {
			units++
		}
		switch {
		case !unitPattern.MatchString(unit):
			return fmt.Errorf("the unit %q is not valid; use 1 to 64 ASCII letters, digits, _, -, . or /", unit)
		case amount > maxAmount:
			return fmt.Errorf("the usage %s=%d is too large; report at most 10^12", unit, amount)
		case units > maxUnits:
			return fmt.Errorf("the usage has too many units; report at most %d", maxUnits)
		}
	}
	u.used = merged
	return nil
}

// total returns nil if nothing was reported.
func (u *usage) total() Costs {
	u.mutex.Lock()
	defer u.mutex.Unlock()
	return maps.Clone(u.used)
}
