package willow

import "time"

// shortestSleep is how far the clocks can differ although the machine has not slept.
const shortestSleep = 10 * time.Millisecond

// A moment is a point in the past. Its age also counts the time in which the machine slept. On many systems, the clock of
// package time stands still then.
type moment struct {
	awake time.Time
	slept time.Duration
}

func now() moment { return moment{time.Now(), slept()} }

// age returns how much time has passed since then.
func (m *moment) age() time.Duration {
	total := slept()
	// If the clock was set back, it must still show a later sleep.
	m.slept = min(m.slept, total)
	if total-m.slept < shortestSleep {
		return time.Since(m.awake)
	}
	return time.Since(m.awake) + total - m.slept
}

// isCertainly reports whether so much time has passed for sure. If not, the age may be wrong because the clock was
// set forward.
func (m *moment) isCertainly(age time.Duration) bool {
	return m.age() >= age && (!canBeSet || time.Since(m.awake) >= age)
}
