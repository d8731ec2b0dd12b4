package controller

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

func TestAReplicaIsToldOfEachLossOfItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var losses atomic.Int32
		server, options := newFakeServer(), newOptions("test")
		AfterLoss(func() { losses.Add(1) })(&options)
		queue := newQueue(server, newLimiter(), options)
		defer queue.ShutDown()
		for want, event := range []func(){
			func() { queue.Add("a") },
			server.restore,
			// If another replica creates the queue at once, this is all that Willow says.
			func() { queue.failed("cannot take items", willow.ErrQueueDeleting) },
		} {
			event()
			time.Sleep(time.Minute)
			if int(losses.Load()) != want || queue.Len() != 1 {
				t.Errorf("told of %d losses, not %d; %d keys wait", losses.Load(), want, queue.Len())
			}
		}
	})
}
