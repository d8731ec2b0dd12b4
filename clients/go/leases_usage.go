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
