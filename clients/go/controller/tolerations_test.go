package controller

import (
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestOneKeyToleratesATaint(t *testing.T) {
	client := willowtest.Start(t).Client(t)
	remote := client.Queue("test")
	if _, err := remote.Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	taints := []willow.Taint{{Key: "frozen", Effect: willow.TaintEffectNoSchedule}}
	if _, err := remote.Taint(t.Context(), willow.TaintChannelsRequest{Taints: taints}); err != nil {
		t.Fatal(err)
	}
	queue := NewTypedQueue[string](client, Lease(time.Minute))("test", newLimiter())
	defer queue.ShutDown()
	defer time.AfterFunc(time.Minute, queue.ShutDown).Stop()
	tolerate := func(key, taint string) {
		queue.(Tolerator[string]).Tolerate(key, willow.Toleration{Key: taint, Operator: willow.TolerationOperatorExists})
	}
	tolerate("second", "another")
	tolerate("third", "frozen")
	for _, key := range []string{"first", "second", "third"} {
		queue.Add(key)
	}
	next := func(want string) {
		t.Helper()
		key, _ := queue.Get()
		if queue.Done(key); key != want {
			t.Fatalf("got %q, not %q", key, want)
		}
	}
	next("third")
	tolerate("second", "frozen")
	next("second")
}
