package controller

import (
	"errors"
	"testing"
	"time"

	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestAKeyThatYieldsGoesBehindAllOthers(t *testing.T) {
	t.Run("as a new item", func(t *testing.T) { checkYield(t, false) })
	t.Run("in a queue that refuses new items", func(t *testing.T) { checkYield(t, true) })
}

func TestARefundedKeyThatIsRequeuedAtOnceKeepsItsPosition(t *testing.T) {
	now := time.Now()
	for delay, want := range map[time.Duration]willow.SettleAction{0: willow.SettleActionRelease, time.Second: willow.SettleActionAck} {
		held := delivery[string]{attempt: 1, isRefunded: true, again: &wish{due: now.Add(delay)}}
		if ended, add := held.end(0, now); ended.Action != want || add != nil || len(ended.Used) == 0 {
			t.Errorf("after %v: %+v", delay, ended)
		}
	}
}

func checkYield(t *testing.T, isDraining bool) {
	client := willowtest.Start(t).Client(t)
	limiter := workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Millisecond, time.Millisecond)
	queue := NewTypedQueue[string](client, Lease(time.Minute))("test", limiter).(*queue[string])
	defer queue.ShutDown()
	defer time.AfterFunc(2*time.Minute, queue.ShutDown).Stop()
	untilWaiting := func(count int) {
		for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
			page, err := client.Queue("test").Query(t.Context(), &willow.Search{}, willow.InStates(willow.ItemStateWaiting))
			if err == nil && len(page.Items) == count && max(page.Items[0].Priority, page.Items[count-1].Priority) == 0 {
				return
			}
			if time.Since(began) > time.Minute {
				t.Fatalf("not %d items wait without a priority: %+v, %v", count, page, err)
			}
		}
	}
	urgent := priorityqueue.AddOpts{Priority: new(100)}
	queue.AddWithOpts(urgent, "failing")
	key, _ := queue.Get()
	queue.Add("healthy")
	untilWaiting(1)
	if isDraining {
		if _, err := client.Queue("test").Drain(t.Context(), willow.QueueActionRequest{}); err != nil {
			t.Fatal(err)
		}
	}
	// A change during the attempt makes no difference.
	queue.AddWithOpts(urgent, key)
	queue.RecordFailure(key, errors.New("no quota"))
	queue.Yield(key)
	queue.Done(key)
	untilWaiting(2)
	for _, want := range []string{"healthy", "failing"} {
		key, _ := queue.Get()
		if queue.Done(key); key != want {
			t.Fatalf("got %q instead of %q", key, want)
		}
	}
}

func TestARefundedAttemptLeavesTheRateLimitToOthers(t *testing.T) {
	client := willowtest.Start(t).Client(t)
	rule := willow.CreateRuleRequest{
		Name: "hourly", KeyValues: willow.KV{"_willow_queue_name": "test"}, Limit: 1, Per: willow.MillisOf(time.Hour),
	}
	if _, err := client.Rules().Create(t.Context(), rule); err != nil {
		t.Fatal(err)
	}
	queue := NewTypedQueue[string](client, Lease(time.Minute))("test", workqueue.DefaultTypedControllerRateLimiter[string]())
	defer queue.ShutDown()
	defer time.AfterFunc(time.Minute, queue.ShutDown).Stop()
	for _, key := range []string{"a", "b"} {
		queue.Add(key)
		if got, _ := queue.Get(); got != key {
			t.Fatalf("%s does not start", key)
		}
		queue.(Yielder[string]).Refund(key)
		queue.Done(key)
	}
}
