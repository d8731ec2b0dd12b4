package willow

import "time"

// A LockOption says how to hold a lock.
type LockOption interface{ changeLock(*lockSettings) }

// A HoldOption says how to hold a share of the limits.
type HoldOption interface{ changeHold(*IncrementRequest) }

type lockSettings struct {
	spec    LockSpec
	request AcquireRequest
}

type lockOption func(*lockSettings)

func (o lockOption) changeLock(settings *lockSettings) { o(settings) }

func (o WaitOption) changeLock(settings *lockSettings) {
	settings.request.Wait = MillisOf(time.Duration(o))
}
func (o WaitOption) changeHold(request *IncrementRequest) {
	request.Wait = MillisOf(time.Duration(o))
}

// A LeaseOption is made by [Lease].
type LeaseOption time.Duration

// Lease sets how long a lock, a hold or an item stays yours if your program ends without a word. The default is 30 s,
// and the lease of the item. The client renews it after at most a third of this time. A shorter lease frees things sooner
// after a crash. A longer one survives longer interruptions. The longest is 30 days.
func Lease(duration time.Duration) LeaseOption { return LeaseOption(duration) }

func (o LeaseOption) changeLock(settings *lockSettings) {
	settings.request.TTL = MillisOf(time.Duration(o))
}
func (o LeaseOption) changeHold(request *IncrementRequest) {
	request.Hold.TTL = MillisOf(time.Duration(o))
}

// Shared lets others share the lock.
func Shared() LockOption {
	return lockOption(func(settings *lockSettings) { settings.spec.Mode = LockModeShared })
}

// Permits makes the lock a semaphore, and takes some of its permits. All who use it must give the same total.
func Permits(take, total uint32) LockOption {
	return lockOption(func(settings *lockSettings) {
		settings.spec.Mode, settings.spec.Permits, settings.spec.MaxPermits = LockModeSemaphore, take, total
	})
}

// Owner names the holder for others who look at the lock. At most 256 bytes. The default names this process, such as
// ann@build-7:4711.
func Owner(name string) LockOption {
	return lockOption(func(settings *lockSettings) { settings.request.Owner = name })
}

type holdOwnerOption string

// HoldOwner is [Owner] for a hold.
func HoldOwner(name string) HoldOption { return holdOwnerOption(name) }

func (o holdOwnerOption) changeHold(request *IncrementRequest) { request.Owner = string(o) }

type amountOption uint64

// Amount sets how much a hold counts. The default is 1.
func Amount(amount uint64) HoldOption { return amountOption(amount) }

func (o amountOption) changeHold(request *IncrementRequest) { request.Amount = uint64(o) }

func (c Costs) changeHold(request *IncrementRequest) { request.Costs = c }
