package willow_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/leases"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

const testLease = 30 * time.Second

// renews counts heartbeats. The answer to each depends on its number.
func renews(answer func(beat int32) error) (func(context.Context) (time.Duration, error), *atomic.Int32) {
	beats := new(atomic.Int32)
	return func(context.Context) (time.Duration, error) { return testLease, answer(beats.Add(1)) }, beats
}

// startAlone starts the only lease of a client.
func startAlone(sent clock.Moment, left time.Duration, renew func(context.Context) (time.Duration, error)) *leases.Lease {
	return leases.Start(sent, left, leases.Renewal{Renew: renew, Calls: 1, Scheduler: willow.NewScheduler()})
}

func lostAfter(t *testing.T, lease *leases.Lease, began time.Time) time.Duration {
	t.Helper()
	<-lease.Lost()
	if !errors.Is(lease.Cause(), willow.ErrLeaseLost) || !lease.ValidUntil().IsZero() {
		t.Error("a lost lease must say so", lease.Cause(), lease.ValidUntil())
	}
	return time.Since(began)
}

func TestALeaseIsRenewedAtAThird(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		renew, beats := renews(func(int32) error { return nil })
		lease := startAlone(clock.Now(), testLease, renew)
		defer lease.Stop()
		time.Sleep(61 * time.Second)
		if beats.Load() != 6 || lease.ValidUntil().IsZero() {
			t.Error(beats.Load(), lease.ValidUntil())
		}
	})
}

func TestARefusedHeartbeatLosesTheLeaseAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		renew, _ := renews(func(int32) error { return &willow.Error{Code: willow.ErrItemCancelled} })
		lease := startAlone(clock.Now(), testLease, renew)
		if took := lostAfter(t, lease, began); took != testLease/3 || !errors.Is(lease.Cause(), willow.ErrItemCancelled) {
			t.Error(took, lease.Cause())
		}
	})
}

func TestHeartbeatsAreRetriedUntilTheLeaseEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		renew, beats := renews(func(int32) error { return &willow.ConnectionError{Err: errors.New("refused")} })
		took := lostAfter(t, startAlone(clock.Now(), testLease, renew), began)
		if took > testLease || took < testLease-4*time.Second || beats.Load() < 3 {
			t.Error(took, beats.Load())
		}
		began = time.Now()
		hanging := startAlone(clock.Now(), testLease, func(ctx context.Context) (time.Duration, error) {
			<-ctx.Done()
			return 0, context.Cause(ctx)
		})
		if took := lostAfter(t, hanging, began); took != testLease {
			t.Error("it must end when the server may give it to somebody else, not after", took)
		}
	})
}

func TestTroubleInTimeDoesNotLoseTheLease(t *testing.T) {
	for _, trouble := range []error{
		&willow.Error{Code: willow.ErrOutcomeUnknown}, &willow.Error{Code: willow.ErrUnauthenticated}, &willow.ConnectionError{Err: errors.New("reset")}, willow.ErrNoAnswer,
	} {
		synctest.Test(t, func(t *testing.T) {
			renew, beats := renews(func(beat int32) error {
				if beat%5 < 3 {
					return trouble
				}
				return nil
			})
			lease := startAlone(clock.Now(), testLease, renew)
			defer lease.Stop()
			time.Sleep(5 * time.Minute)
			if lease.ValidUntil().IsZero() || beats.Load() < 10 {
				t.Error(trouble, beats.Load())
			}
		})
	}
}

func TestALeaseEndsWhileTheMachineSleeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, renew := range map[string]func(context.Context) (time.Duration, error){
			"a server answers": func(context.Context) (time.Duration, error) { return testLease, nil },
			"no server answers": func(ctx context.Context) (time.Duration, error) {
				<-ctx.Done()
				return 0, context.Cause(ctx)
			},
		} {
			lease := startAlone(clock.Now(), testLease, renew)
			time.Sleep(testLease/3 + time.Millisecond)
			lease.SimulateSuspend(2 * testLease)
			if !lease.ValidUntil().IsZero() {
				t.Error(name, "somebody else has it by now")
			}
			if took := lostAfter(t, lease, time.Now()); took > leases.ClockCheckInterval || !errors.Is(lease.Cause(), leases.ErrSuspended) {
				t.Error(name, "the work has gone on for", took, lease.Cause())
			}
		}
	})
}

func TestWorkUnderALockHearsAtItsEndThatTheMachineHasSlept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewServers(map[string]fake.Handler{"a": fake.Responds(200, fake.Acquired)}).Client(t, "a")
		err := client.WithLock(t.Context(), willow.KV{"a": 1}, func(_ context.Context, lock *willow.Lock) error {
			willow.LeaseOf(lock).SimulateSuspend(2 * testLease)
			return nil
		})
		if !errors.Is(err, willow.ErrLeaseLost) || !errors.Is(err, leases.ErrSuspended) {
			t.Error(err)
		}
	})
}

func TestALeaseOf30DaysIsNotRenewedEverySecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const month = 30 * 24 * time.Hour
		renew, beats := renews(func(int32) error { return nil })
		lease := startAlone(clock.Now(), month, renew)
		defer lease.Stop()
		time.Sleep(time.Hour)
		if left := time.Until(lease.ValidUntil()); beats.Load() > 0 || left < month-2*time.Hour {
			t.Error(beats.Load(), left)
		}
	})
}

func TestALeaseThatSleptAwaySaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		renew, beats := renews(func(int32) error { return nil })
		sent := clock.Now()
		time.Sleep(time.Hour)
		late := startAlone(sent, testLease, renew)
		lostAfter(t, late, time.Now())
		if !errors.Is(late.Cause(), leases.ErrSuspended) || beats.Load() > 0 {
			t.Error("nobody could ask a server:", late.Cause())
		}
		away := startAlone(clock.Now(), testLease, func(context.Context) (time.Duration, error) { return 0, willow.ErrNoAnswer })
		lostAfter(t, away, time.Now())
		if errors.Is(away.Cause(), leases.ErrSuspended) {
			t.Error("the servers were away:", away.Cause())
		}
	})
}

func TestALeaseOfZeroIsTheDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := fake.NewServers(map[string]fake.Handler{"a": fake.Responds(200, fake.Acquired), "b": fake.Responds(200, fake.Acquired)})
		lock, err := servers.Client(t, "a,b").Lock(t.Context(), willow.KV{"a": 1}, willow.Lease(0))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if lock.ValidUntil().IsZero() || !strings.Contains(servers.Requests("a")[0].Body, `"ttl_ms":30000`) {
			t.Error(willow.LeaseOf(lock).Cause(), servers.Requests("a")[0])
		}
		_ = lock.Release(t.Context())
	})
}

func TestOthersSeeWhoHasALock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, options := range map[string][]willow.LockOption{calls.ProcessName(): nil, "ann": {willow.Owner("ann")}} {
			servers := fake.NewServers(map[string]fake.Handler{"a": fake.Responds(200, fake.Acquired)})
			client := servers.Client(t, "a")
			lock, err := client.Lock(t.Context(), willow.KV{"a": 1}, options...)
			if err != nil {
				t.Fatal(err)
			}
			if body := servers.Requests("a")[0].Body; !strings.Contains(body, `"owner":"`+want+`"`) {
				t.Error(body)
			}
			_ = lock.Release(t.Context())
		}
	})
	client, err := willow.New("http://localhost")
	if err != nil {
		t.Fatal(err)
	}
	anonymous, named := client.Worker("a", nil), client.Worker("a", nil, willow.Consumer("ann"))
	if willow.ConsumerOf(anonymous) != calls.ProcessName() || willow.ConsumerOf(named) != "ann" || !strings.Contains(calls.ProcessName(), "@") {
		t.Error(willow.ConsumerOf(anonymous), willow.ConsumerOf(named))
	}
}
