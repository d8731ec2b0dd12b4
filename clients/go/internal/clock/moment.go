// Package clock measures and waits for time, also across a suspend of the machine.
package clock

import "time"

// minSuspend is how far the clocks can differ although the machine has not slept.
const minSuspend = 10 * time.Millisecond

// A Moment is a point in the past. Its age also counts the time in which the machine slept. On many systems, the clock of
// package time stands still then.
type Moment struct {
	awake time.Time
	slept time.Duration
}

// Now returns the present moment.
func Now() Moment { return Moment{time.Now(), slept()} }

// Age returns how much time has passed since then.
func (m *Moment) Age() time.Duration {
	total := slept()
	// If the clock was set back, it must still show a later sleep.
	m.slept = min(m.slept, total)
	if total-m.slept < minSuspend {
		return time.Since(m.awake)
	}
	return time.Since(m.awake) + total - m.slept
}

// IsCertainly reports whether so much time has passed for sure. If not, the age may be wrong because the clock was
// set forward.
func (m *Moment) IsCertainly(age time.Duration) bool {
	return m.Age() >= age && (!canBeSet || time.Since(m.awake) >= age)
}

// SimulateSuspend is for tests. It lets the machine sleep for this time, as far as the moment sees it.
func (m *Moment) SimulateSuspend(duration time.Duration) { m.slept -= duration }
