package transport_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

// useLocksAndLimits makes each call of locks and limits that can be in a batch.
func useLocksAndLimits(ctx context.Context, client *willow.Client, own willow.KV) error {
	session, err := client.Sessions().Create(ctx, willow.CreateSessionRequest{})
	if err != nil {
		return err
	}
	got, err := client.Locks().Acquire(ctx, willow.AcquireRequest{KeyValues: own, Session: session.Session})
	if err != nil {
		return err
	}
	if _, err := client.Lock(ctx, own); !errors.Is(err, willow.ErrLockHeld) {
		return fmt.Errorf("the lock is not held: %w", err)
	}
	hold, err := client.Hold(ctx, own)
	if err != nil {
		return err
	}
	held, errs := willow.HeldLockRequest{Session: session.Session}, make([]error, 7)
	_, errs[0] = client.Locks().Heartbeat(ctx, got.Locks[0].Lock, held)
	_, errs[1] = client.Locks().Release(ctx, got.Locks[0].Lock, held)
	_, errs[2] = client.Sessions().Heartbeat(ctx, session.Session)
	_, errs[3] = client.Sessions().End(ctx, session.Session)
	_, errs[4] = client.Holds().Heartbeat(ctx, willow.HeartbeatHoldRequest{Hold: hold.ID()})
	_, errs[5] = client.Counters().Increment(ctx, willow.IncrementRequest{KeyValues: own})
	_, errs[6] = client.Counters().Decrement(ctx, willow.DecrementRequest{KeyValues: own})
	return errors.Join(append(errs, hold.Release(ctx))...)
}

// useItems makes each call of items that can be in a batch.
func useItems(ctx context.Context, queue *willow.Queue, own willow.KV) error {
	for range 3 {
		if _, err := queue.Enqueue(ctx, willow.EnqueueRequest{KeyValues: own}); err != nil {
			return err
		}
	}
	var items []willow.Delivery
	for len(items) < 3 {
		reply, err := queue.Dequeue(ctx, willow.DequeueRequest{Wait: willow.MillisOf(live.Timeout)})
		if err != nil {
			return err
		}
		items = append(items, reply.Items...)
	}
	_, extended := queue.Extend(ctx, items[0].Item, willow.ExtendRequest{LeaseToken: items[0].LeaseToken})
	_, failed := queue.Nack(ctx, items[1].Item, willow.NackRequest{LeaseToken: items[1].LeaseToken})
	return errors.Join(extended, failed,
		queue.Ack(ctx, items[0].Item, willow.LeaseRequest{LeaseToken: items[0].LeaseToken}),
		queue.Release(ctx, items[2].Item, willow.LeaseRequest{LeaseToken: items[2].LeaseToken}))
}

func TestAServerAnswersAllCallsInBatches(t *testing.T) {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	client, count := live.ThroughProxy(t, willow.WithTrace(func(context.Context) string { return trace }))
	queue := live.CreateQueue(t, client)
	// What comes together depends on the machine. One round is nearly always enough.
	for round := 0; round < 20 && count("calls") < 8; round++ {
		var callers sync.WaitGroup
		for i := range 32 {
			callers.Go(func() {
				own := willow.KV{"round": round, "n": i}
				if err := errors.Join(useLocksAndLimits(t.Context(), client, own), useItems(t.Context(), queue, own)); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
	}
	// If the server refused batches, only the first few would be sent.
	if count("calls") < 8 {
		t.Error(count("calls"))
	}
	for item, err := range queue.Items(t.Context(), nil) {
		if err != nil || item.Traceparent != trace {
			t.Fatal(err, item.Traceparent)
		}
	}
}
