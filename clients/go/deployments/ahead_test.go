package deployments

import (
	"errors"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

func TestAStartReturnsTheSlotOfAnEarlierRolloutWhoseRequestWasAway(t *testing.T) {
	for name, test := range map[string]struct {
		namespace, command string
		priority           int32
		isBack             bool
		want               error
	}{
		"it is a repair":            {"shop", "", repairPriority, true, errOvertakes},
		"it is older":               {"shop", "", 0, true, errOvertakes},
		"it is less urgent":         {"shop", "", -1, true, nil},
		"it is under another limit": {"other", "willow rule create stop namespace=other --limit 0", repairPriority, true, nil},
		"another limit blocks it":   {"shop", "willow rule create stop name=first --limit 0", repairPriority, true, nil},
		"it is frozen":              {"shop", `willow queue taint deployments --query 'name = "first"' --with frozen`, repairPriority, true, nil},
		"its controller is gone":    {"shop", "", repairPriority, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, r, _ := withoutSlot(t)
			_, first := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"namespace": test.namespace, "name": "first"}, Priority: &test.priority})
			shell(t, server, "willow rule create one 'namespace=*' --limit 1")
			if test.command != "" {
				shell(t, server, test.command)
			}
			time.Sleep(time.Second)
			_, second := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"namespace": "shop", "name": "second"}})
			reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Query: willow.Query(`name = "second"`), Lease: willow.MillisOf(turnLease)})
			if err := errors.Join(first, second, err); err != nil || len(reply.Items) != 1 {
				t.Fatal("it gets no turn", err)
			}
			if test.isBack {
				go func() {
					_, _ = r.queue.Dequeue(t.Context(), willow.DequeueRequest{Query: willow.Query(`name = "first"`), Wait: willow.MillisOf(time.Minute)})
				}()
			}
			check := func() error {
				start, err := r.queue.GetItem(t.Context(), reply.Items[0].Item)
				if err != nil {
					t.Fatal(err)
				}
				return r.checkAhead(t.Context(), start, time.Now())
			}
			err = check()
			for began := time.Now(); err == nil && test.want != nil && time.Since(began) < patience; {
				err = check()
			}
			if !errors.Is(err, test.want) {
				t.Fatal(err)
			}
			for returns := 1; err != nil; returns++ {
				if err = check(); returns > mostReturns {
					t.Fatal("it never goes on", err)
				}
			}
		})
	}
}
