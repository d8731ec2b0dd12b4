//go:build !linux

package clock

import "time"

// canBeSet says whether setting the clock changes what slept returns.
const canBeSet = true

var start = time.Now()

// slept returns how much longer the clock on the wall has run than the other one, since the start of this program. Either the
// machine has slept for so long, or the clock was set.
func slept() time.Duration {
	now := time.Now()
	return now.Round(0).Sub(start.Round(0)) - now.Sub(start)
}
