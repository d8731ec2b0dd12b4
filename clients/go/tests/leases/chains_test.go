package leases_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

var (
	deploy = willow.KV{"deploy": "prod"}
	gpu    = willow.KV{"pool": "a100"}
	long   = willow.Wait(live.Timeout)
)

// builds is a space with a queue, and a limit of 1 for each pool.
type builds struct {
	*willow.Client
	t     *testing.T
	queue *willow.Queue
}

func newBuilds(t *testing.T) builds {
	client := live.Connect(t)
	b := builds{client, t, client.Queue("builds")}
	_, err := client.Rules().Create(t.Context(), willow.CreateRuleRequest{Name: "gpu", KeyValues: willow.KV{"pool": willow.Any}, Limit: 1})
	b.check(err)
	_, err = b.queue.Create(t.Context(), willow.CreateQueueRequest{})
	b.check(err)
	return b
}

func (b builds) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b builds) add(number int) willow.ID {
	added, err := b.queue.Enqueue(b.t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"pool": "a100", "build": number}})
	b.check(err)
	return added.Item
}

// work does all items. None of them may fail.
func (b builds) work(ctx context.Context, build func(ctx context.Context) error) {
	worker := b.Worker("builds", func(ctx context.Context, _ *willow.Item) error {
		if err := build(ctx); err != nil {
			b.t.Error(err)
		}
		return nil
	}, willow.Consumer("worker-3"))
	if err := worker.RunUntilEmpty(ctx); err != nil {
		b.t.Error(err)
	}
}

// waitForWaiter returns when a call waits for a lock, or for capacity.
func (b builds) waitForWaiter() error {
	ctx, cancel := context.WithTimeout(b.t.Context(), live.Timeout)
	defer cancel()
	for ; ; time.Sleep(10 * time.Millisecond) {
		for lock, err := range b.Locks().All(ctx, nil) {
			if err != nil || lock.Waiting > 0 {
				return err
			}
		}
		for bucket, err := range b.Buckets().All(ctx, nil) {
			if err != nil || bucket.Waiting > 0 {
				return err
			}
		}
	}
}

// expectSteps compares what is waited for, and who is in the way.
func expectSteps(t *testing.T, chain *willow.Chain, expected ...string) {
	t.Helper()
	if chain == nil {
		t.Fatalf("there is no chain, instead of %q", expected)
	}
	var steps []string
	for _, link := range chain.Links {
		if link.Lock != nil {
			steps = append(steps, fmt.Sprint(link.Lock.KeyValues["deploy"], " ", link.Party.Name))
		} else {
			steps = append(steps, link.Limit.RuleName+" "+link.Party.Name)
		}
	}
	if !slices.Equal(steps, expected) {
		t.Errorf("the chain is %q, and not %q", steps, expected)
	}
}

func nameOf(lock *willow.Lock) string {
	return fmt.Sprintf("lock:%s:%d:%s", lock.Grants()[0].Lock, lock.Token(), string(lock.Session())[28:])
}

func nothing(context.Context, *willow.Lock) error { return nil }

func TestAWaitThatWouldDeadlockIsRefused(t *testing.T) {
	b := newBuilds(t)
	b.add(1)
	var working sync.WaitGroup
	defer working.Wait()
	err := b.WithLock(t.Context(), deploy, func(ctx context.Context, _ *willow.Lock) error {
		working.Go(func() {
			b.work(t.Context(), func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, live.Timeout)
				defer cancel()
				return b.WithLock(ctx, deploy, nothing, long)
			})
		})
		b.check(b.waitForWaiter())
		chain, err := b.queue.ItemChain(ctx, b.add(2))
		b.check(err)
		expectSteps(t, chain, "gpu worker-3", "prod ci-7")
		_, err = b.Hold(ctx, gpu, long)
		return err
	}, willow.Owner("ci-7"))
	refused, isRefused := errors.AsType[*willow.LimitReachedError](err)
	if !isRefused || !regexp.MustCompile("deadlock.*gpu.*worker-3.*deploy=prod.*ci-7").MatchString(err.Error()) {
		t.Fatal(err)
	}
	expectSteps(t, refused.Circle, "gpu worker-3", "prod ci-7")
}

func TestWorkCannotWaitForWhatItHas(t *testing.T) {
	b := newBuilds(t)
	hold, err := b.Hold(t.Context(), gpu, willow.HoldOwner("ben"))
	b.check(err)
	defer hold.Release(t.Context())
	b.check(b.WithLock(hold.Within(t.Context()), deploy, func(ctx context.Context, _ *willow.Lock) error {
		_, err := b.Lock(ctx, deploy, long)
		held, isHeld := errors.AsType[*willow.LockHeldError](err)
		if !isHeld || !strings.Contains(err.Error(), "deadlock") {
			t.Fatal(err)
		}
		expectSteps(t, held.Circle, "prod ann")
		_, err = b.Hold(ctx, gpu, long)
		reached, isReached := errors.AsType[*willow.LimitReachedError](err)
		if !isReached {
			t.Fatal(err)
		}
		expectSteps(t, reached.Circle, "gpu ben")
		return nil
	}, willow.Owner("ann")))
}

func TestGoroutinesOfOneItemTakeALockInTurns(t *testing.T) {
	b := newBuilds(t)
	item := b.add(1)
	var turns atomic.Int32
	takeTurn := func(ctx context.Context, lock *willow.Lock) error {
		if text := willow.WithinText(ctx); text != fmt.Sprintf("item:%s,%s", item, nameOf(lock)) {
			return errors.New("it is within " + text)
		}
		if turns.Add(1) == 1 {
			return b.waitForWaiter()
		}
		return nil
	}
	b.work(t.Context(), func(ctx context.Context) error {
		ends := make(chan error)
		for range 3 {
			go func() { ends <- b.WithLock(ctx, deploy, takeTurn, long) }()
		}
		return errors.Join(<-ends, <-ends, <-ends)
	})
	if turns.Load() != 3 {
		t.Errorf("there were %d turns", turns.Load())
	}
}

func TestADetachedGoroutineMayWaitForTheEndOfItsWork(t *testing.T) {
	b := newBuilds(t)
	withTimeout := func(ctx context.Context) context.Context {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), live.Timeout)
		t.Cleanup(cancel)
		return ctx
	}
	for _, detach := range []func(context.Context) context.Context{context.WithoutCancel, withTimeout} {
		end := make(chan error, 1)
		b.check(b.WithLock(t.Context(), deploy, func(ctx context.Context, _ *willow.Lock) error {
			// The doubt lasts in the work of another lock.
			again := func(ctx context.Context, _ *willow.Lock) error { return b.WithLock(ctx, deploy, nothing, long) }
			go func() { end <- b.WithLock(detach(ctx), willow.KV{"a": 1}, again) }()
			return b.waitForWaiter()
		}))
		b.check(<-end)

		b.add(1)
		b.work(t.Context(), func(ctx context.Context) error {
			go func() {
				hold, err := b.Hold(detach(ctx), willow.KV{"pool": "a100", "step": "clean"}, long)
				if err == nil {
					err = hold.Release(t.Context())
				}
				end <- err
			}()
			return b.waitForWaiter()
		})
		b.check(<-end)
	}
}

func TestWhatAContextIsWithin(t *testing.T) {
	b := newBuilds(t)
	item := "item:" + string(b.add(1))
	expect := func(ctx context.Context, expected string) {
		t.Helper()
		if text := willow.WithinText(ctx); text != expected {
			t.Errorf("it is within %q, and not %q", text, expected)
		}
	}
	var ofItem context.Context
	b.check(b.WithLock(t.Context(), willow.KV{"leader": "builds"}, func(ctx context.Context, _ *willow.Lock) error {
		b.work(ctx, func(ctx context.Context) error {
			ofItem = ctx
			lock, err := b.Lock(ctx, deploy)
			if err != nil {
				return err
			}
			expect(ctx, item)
			ctx = lock.Within(ctx)
			expect(ctx, item+","+nameOf(lock))
			expect(willow.Outside(ctx), "")
			expect(context.WithoutCancel(ctx), "")
			err = lock.Release(ctx)
			expect(ctx, item)
			return err
		})
		return nil
	}))
	expect(ofItem, "")
}

func TestAProgramBeginsWithinItsVariable(t *testing.T) {
	if os.Getenv("WILLOW_TEST_CHILD") != "" {
		fmt.Printf("within %q\n", willow.WithinText(t.Context()))
		return
	}
	const item = "item:0190163d-8694-739b-aea5-966c26f8ad99"
	for variable, expected := range map[string]string{" " + item + " ,": item, item + ",item:7": ""} {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "WILLOW_TEST_CHILD=1", "WILLOW_WITHIN="+variable)
		if said, err := child.Output(); err != nil || !strings.Contains(string(said), fmt.Sprintf("within %q", expected)) {
			t.Errorf("with %q: %v: %s", variable, err, said)
		}
	}
}
