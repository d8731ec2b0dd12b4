package clock

import (
	"syscall"
	"time"
	"unsafe"
)

// The clocks of Linux, as in its header time.h. Only the second one goes on while the machine sleeps.
const (
	clockMonotonic = 1
	clockBoottime  = 7
)

// canBeSet says whether setting the clock changes what slept returns.
const canBeSet = false

// slept returns how long the machine has slept since its start.
func slept() time.Duration {
	for {
		before := readClock(clockMonotonic)
		boottime := readClock(clockBoottime)
		// This thread may have had to wait between the clocks.
		if readClock(clockMonotonic)-before < minSuspend/10 {
			return boottime - before
		}
	}
}

// readClock reads a clock of Linux. If that is not allowed, the clock stands at zero, so nothing seems to sleep.
func readClock(clock uintptr) time.Duration {
	var now syscall.Timespec
	_, _, _ = syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&now)), 0)
	return time.Duration(now.Nano())
}
