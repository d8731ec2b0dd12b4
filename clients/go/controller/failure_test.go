package controller

import (
	"errors"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/util/workqueue"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestAFailedItemHasItsReason(t *testing.T) {
	type queue = workqueue.TypedRateLimitingInterface[string]
	t.Run("with backoff", func(t *testing.T) { checkReason(t, queue.AddRateLimited) })
	t.Run("with a fixed delay", func(t *testing.T) { checkReason(t, func(q queue, key string) { q.AddAfter(key, time.Hour) }) })
}

func checkReason(t *testing.T, retry func(queue workqueue.TypedRateLimitingInterface[string], key string)) {
	client := willowtest.Start(t).Client(t)
	limiter := workqueue.NewTypedItemExponentialFailureRateLimiter[string](time.Hour, time.Hour)
	queue := NewTypedQueue[string](client, Lease(time.Minute))("test", limiter)
	defer queue.ShutDown()
	defer time.AfterFunc(time.Minute, queue.ShutDown).Stop()
	queue.Add("a")
	key, _ := queue.Get()
	// This is longer than the server accepts.
	queue.(FailureRecorder[string]).RecordFailure(key, errors.New("no quota: "+strings.Repeat("ü", 1000)))
	retry(queue, key)
	queue.Done(key)
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		page, err := client.Queue("test").Query(t.Context(), &willow.Search{}, willow.InStates(willow.ItemStateDelayed))
		if err == nil && len(page.Items) == 1 && strings.HasPrefix(page.Items[0].Reason, "no quota: ü") {
			return
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("no item has the reason: %+v, %v", page, err)
		}
	}
}
