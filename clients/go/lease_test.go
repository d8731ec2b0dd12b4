package willow

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const testLease = 30 * time.Second

// renews counts heartbeats. The answer to each depends on its number.
func renews(answer func(beat int32) error) (func(context.Context) (time.Duration, error), *atomic.Int32) {
	beats := new(atomic.Int32)
	return func(context.Context) (time.Duration, error) { return testLease, answer(beats.Add(1)) }, beats
}

// startAlone starts the only lease of a client.
func startAlone(sent moment, left time.Duration, renew func(context.Context) (time.Duration, error)) *lease {
	return startLease(sent, left, renewal{renew, 1, &heartbeats{canBatch: func() bool { return true }}})
}

func lostAfter(t *testing.T, lease *lease, began time.Time) time.Duration {
	t.Helper()
	<-lease.lost.Done()
	if !errors.Is(context.Cause(lease.lost), ErrLeaseLost) || !lease.validUntil().IsZero() {
		t.Error("a lost lease must say so", context.Cause(lease.lost), lease.validUntil())
	}
	return time.Since(began)
}

func TestALeaseIsRenewedAtAThird(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		renew, beats := renews(func(int32) error { return nil })
		lease := startAlone(now(), testLease, renew)
		defer lease.stop()
		time.Sleep(61 * time.Second)
		if beats.Load() != 6 || lease.validUntil().IsZero() {
			t.Error(beats.Load(), lease.validUntil())
		}
	})
}

func TestARefusedHeartbeatLosesTheLeaseAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		renew, _ := renews(func(int32) error { return &Error{Code: ErrItemCancelled} })
		lease := startAlone(now(), testLease, renew)
		if took := lostAfter(t, lease, began); took != testLease/3 || !errors.Is(context.Cause(lease.lost), ErrItemCancelled) {
			t.Error(took, context.Cause(lease.lost))
		}
	})
}

func TestHeartbeatsAreRetriedUntilTheLeaseEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		renew, beats := renews(func(int32) error { return &ConnectionError{Err: errors.New("refused")} })
		took := lostAfter(t, startAlone(now(), testLease, renew), began)
		if took > testLease || took < testLease-4*time.Second || beats.Load() < 3 {
			t.Error(took, beats.Load())
		}
		began = time.Now()
		hanging := startAlone(now(), testLease, func(ctx context.Context) (time.Duration, error) {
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
		&Error{Code: ErrOutcomeUnknown}, &Error{Code: ErrUnauthenticated}, &ConnectionError{Err: errors.New("reset")}, ErrNoAnswer,
	} {
		synctest.Test(t, func(t *testing.T) {
			renew, beats := renews(func(beat int32) error {
				if beat%5 < 3 {
					return trouble
				}
				return nil
			})
			lease := startAlone(now(), testLease, renew)
			defer lease.stop()
			time.Sleep(5 * time.Minute)
			if lease.validUntil().IsZero() || beats.Load() < 10 {
				t.Error(trouble, beats.Load())
			}
		})
	}
}

func TestWorkUnderALockEndsWithTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": answers(200, acquired)})
		client := servers.client(t, "a")
		err := client.WithLock(context.Background(), KV{"a": 1}, func(ctx context.Context, lock *Lock) error {
			if lock.Token() != 17 {
				t.Error(lock.Token())
			}
			servers.set("a", refuses(ErrSessionExpired, 410, ""))
			<-ctx.Done()
			if !errors.Is(context.Cause(ctx), ErrLeaseLost) || !errors.Is(context.Cause(ctx), ErrSessionExpired) {
				t.Error(context.Cause(ctx))
			}
			return nil
		})
		if !errors.Is(err, ErrLeaseLost) {
			t.Error("the caller must know that the work was not protected:", err)
		}
	})
}

func TestALockIsReleasedAlsoIfItsContextHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": answers(200, acquired)})
		client := servers.client(t, "a")
		ctx, cancel := context.WithCancel(context.Background())
		lock, err := client.Lock(ctx, KV{"a": 1})
		if err != nil {
			t.Fatal(err)
		}
		cancel()
		if err := lock.Release(ctx); !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
		_ = client.Close()
		requests := servers.requests("a")
		if last := requests[len(requests)-1]; last.path != "/v1/sessions/end" {
			t.Error(requests)
		}
	})
}

// sleepFor lets the machine sleep, as far as a lease sees it. The clock of the process stands still meanwhile.
func (l *lease) sleepFor(duration time.Duration) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.sent.slept -= duration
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
			lease := startAlone(now(), testLease, renew)
			time.Sleep(testLease/3 + time.Millisecond)
			lease.sleepFor(2 * testLease)
			if !lease.validUntil().IsZero() {
				t.Error(name, "somebody else has it by now")
			}
			if took := lostAfter(t, lease, time.Now()); took > lookEvery || !errors.Is(context.Cause(lease.lost), errStoodStill) {
				t.Error(name, "the work has gone on for", took, context.Cause(lease.lost))
			}
		}
	})
}

func TestWorkUnderALockHearsAtItsEndThatTheMachineHasSlept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newFakes(map[string]answer{"a": answers(200, acquired)}).client(t, "a")
		err := client.WithLock(t.Context(), KV{"a": 1}, func(_ context.Context, lock *Lock) error {
			lock.lease.sleepFor(2 * testLease)
			return nil
		})
		if !errors.Is(err, ErrLeaseLost) || !errors.Is(err, errStoodStill) {
			t.Error(err)
		}
	})
}

func TestALeaseOf30DaysIsNotRenewedEverySecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const month = 30 * 24 * time.Hour
		renew, beats := renews(func(int32) error { return nil })
		lease := startAlone(now(), month, renew)
		defer lease.stop()
		time.Sleep(time.Hour)
		if left := time.Until(lease.validUntil()); beats.Load() > 0 || left < month-2*time.Hour {
			t.Error(beats.Load(), left)
		}
	})
}

func TestALeaseThatSleptAwaySaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		renew, beats := renews(func(int32) error { return nil })
		late := startAlone(moment{awake: time.Now().Add(-time.Hour), slept: slept()}, testLease, renew)
		lostAfter(t, late, time.Now())
		if !errors.Is(context.Cause(late.lost), errStoodStill) || beats.Load() > 0 {
			t.Error("nobody could ask a server:", context.Cause(late.lost))
		}
		away := startAlone(now(), testLease, func(context.Context) (time.Duration, error) { return 0, ErrNoAnswer })
		lostAfter(t, away, time.Now())
		if errors.Is(context.Cause(away.lost), errStoodStill) {
			t.Error("the servers were away:", context.Cause(away.lost))
		}
	})
}

func TestALeaseOfZeroIsTheDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := newFakes(map[string]answer{"a": answers(200, acquired), "b": answers(200, acquired)})
		lock, err := servers.client(t, "a,b").Lock(t.Context(), KV{"a": 1}, Lease(0))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if lock.ValidUntil().IsZero() || !strings.Contains(servers.requests("a")[0].body, `"ttl_ms":30000`) {
			t.Error(context.Cause(lock.lease.lost), servers.requests("a")[0])
		}
		_ = lock.Release(t.Context())
	})
}

func TestOthersSeeWhoHasALock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, options := range map[string][]LockOption{processName(): nil, "ann": {Owner("ann")}} {
			servers := newFakes(map[string]answer{"a": answers(200, acquired)})
			client := servers.client(t, "a")
			lock, err := client.Lock(t.Context(), KV{"a": 1}, options...)
			if err != nil {
				t.Fatal(err)
			}
			if body := servers.requests("a")[0].body; !strings.Contains(body, `"owner":"`+want+`"`) {
				t.Error(body)
			}
			_ = lock.Release(t.Context())
		}
	})
	client, err := New("http://localhost")
	if err != nil {
		t.Fatal(err)
	}
	anonymous, named := client.Worker("a", nil), client.Worker("a", nil, Consumer("ann"))
	if anonymous.request.Consumer != processName() || named.request.Consumer != "ann" || !strings.Contains(processName(), "@") {
		t.Error(anonymous.request.Consumer, named.request.Consumer)
	}
}
