package deployments

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// withoutSlot returns a controller that has started while shop/web runs without an item.
func withoutSlot(t *testing.T) (*willowtest.Server, *rollouts, added) {
	server, object, line := willowtest.Start(t), refused("2"), added{}
	// `kubectl replace` has removed the annotations of its turn.
	object.SetAnnotations(map[string]string{Queue: "yes"})
	progress(false, "ReplicaSetUpdated")(object)
	shell(t, server, "willow queue create deployments")
	r := replicaOf(t, server, newRollouts(t, object).objects)
	r.keys, r.places.line = willow.KV{"cluster": "main", "kind": "Deployment"}, line
	if err := r.survey(t.Context()); err != nil {
		t.Fatal(err)
	}
	return server, r, line
}

// tryStart gives a Job in this namespace its turn, and returns whether it may start.
func tryStart(t *testing.T, r *rollouts, namespace string) error {
	t.Helper()
	keys := willow.KV{"cluster": "main", "kind": "Job", "namespace": namespace, "name": "report"}
	if _, err := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: keys}); err != nil {
		t.Fatal(err)
	}
	reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Query: willow.Query(`kind = "Job"`)})
	if err != nil || len(reply.Items) != 1 {
		t.Fatal("it gets no turn", err)
	}
	item := reply.Items[0]
	defer func() {
		ack := willow.Settlement{Item: item.Item, LeaseToken: item.LeaseToken, Action: willow.SettleActionAck}
		if _, err := r.queue.Settle(t.Context(), willow.SettleRequest{Items: []willow.Settlement{ack}}); err != nil {
			t.Error(err)
		}
	}()
	jobs := &rollouts{kind: Job, servers: r.servers, queue: r.queue, written: r.written}
	jobs.restores = &restores{rollouts: jobs, cluster: "main"}
	allKinds.Store(r, true)
	defer allKinds.Delete(r)
	_, err = jobs.checkRoom(t.Context(), item.Item)
	return err
}

func TestAStartLeavesRoomForARolloutWithoutItsSlot(t *testing.T) {
	server, r, _ := withoutSlot(t)
	shell(t, server, "willow rule create one 'namespace=*' --limit 1 && willow rule create hourly name=web --limit 0 --per 1h")
	for _, step := range []string{
		"true", "willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web --priority 200",
		`willow queue pause deployments --query 'name = "web"'`,
	} {
		shell(t, server, step)
		if err := tryStart(t, r, "shop"); !errors.Is(err, errNotRegained) || !strings.Contains(err.Error(), "shop/web, under one") {
			t.Errorf("after `%s`, a start takes the slot: %v", step, err)
		}
		if err := tryStart(t, r, "other"); err != nil {
			t.Errorf("after `%s`, a start under other limits waits: %v", step, err)
		}
	}
	shell(t, server, "willow override create one two namespace=shop --limit 2")
	if err := tryStart(t, r, "shop"); err != nil {
		t.Error("there is room for both", err)
	}
}

func TestAStartLeavesRoomIfItCannotReadItsLimits(t *testing.T) {
	for status, body := range map[int]string{
		http.StatusForbidden: `{"status": 403, "code": "FORBIDDEN", "title": "Forbidden", "detail": "it needs limits.read"}`,
		http.StatusOK:        `{"rules": [], "truncated": true}`,
	} {
		server, r, _ := withoutSlot(t)
		target, err := url.Parse(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		proxy := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, call *http.Request) {
			if !strings.HasSuffix(call.URL.Path, "/explain") {
				httputil.NewSingleHostReverseProxy(target).ServeHTTP(answer, call)
				return
			}
			answer.Header().Set("Content-Type", "application/problem+json")
			answer.WriteHeader(status)
			_, _ = answer.Write([]byte(body))
		}))
		t.Cleanup(proxy.Close)
		if r.servers, err = willow.New(proxy.URL); err != nil {
			t.Fatal(err)
		}
		lacksGrant := status == http.StatusForbidden
		if err := tryStart(t, r, "other"); !errors.Is(err, errNotRegained) || strings.Contains(err.Error(), "limits.read") != lacksGrant {
			t.Error(status, err)
		} else if strings.Contains(err.Error(), "shop") {
			t.Error("another tenant learns its name:", err)
		}
		// The rollout is in another cluster, whose controller runs.
		other := willow.KV{"cluster": "eu", "kind": "Deployment", "namespace": "shop", "name": "web"}
		if _, err := r.queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: other, Priority: new(int32(runningPriority))}); err != nil {
			t.Fatal(err)
		}
		if _, err := r.servers.Lock(t.Context(), r.reporterLock(willow.KV{"cluster": "eu", "kind": "Deployment"})); err != nil {
			t.Fatal(err)
		}
		r.places.setWithoutSlots(nil, time.Now())
		if err := tryStart(t, r, "other"); !errors.Is(err, errNotRegained) || !strings.Contains(err.Error(), "the cluster eu") {
			t.Error(status, err)
		}
	}
}

func TestARolloutWithASlotAndAWaitingItemCountsOnce(t *testing.T) {
	server, r, _ := withoutSlot(t)
	enqueue := "willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web --priority 200"
	shell(t, server, "willow rule create two 'namespace=*' --limit 2 && "+enqueue+" && "+enqueue)
	if _, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{}); err != nil {
		t.Fatal(err)
	}
	if running, err := r.runningWithoutSlots(t.Context()); err != nil || len(running) > 0 {
		t.Error(running, err)
	}
}

func TestAControllerThatStartsReturnsLostSlots(t *testing.T) {
	server, r, line := withoutSlot(t)
	keeper := &keeper{rollouts: r}
	if err := keeper.regainSlots(t.Context(), nil); err != nil || line["web"] != runningPriority {
		t.Fatal("the rollout gets no item", line, err)
	}
	shell(t, server, "willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web --priority 200")
	if _, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{}); err != nil {
		t.Fatal(err)
	}
	if err := keeper.regainSlots(t.Context(), nil); err != nil || len(r.places.withoutSlots()) > 0 {
		t.Error("it still lacks its slot", err)
	}
	if err := r.survey(t.Context()); err != nil || len(r.places.withoutSlots()) > 0 {
		t.Error("the next controller takes it for lost", err)
	}
}

func TestARolloutWhoseItemHasReturnedRegainsItsSlot(t *testing.T) {
	server, r, line := withoutSlot(t)
	r.places.setWithoutSlots(nil, time.Now())
	r.places.noteAll(Deployment).Create(event.CreateEvent{Object: r.get(t)})
	shell(t, server, "willow rule create one 'namespace=*' --limit 1 && "+
		"willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web")
	if err := tryStart(t, r, "shop"); err != nil {
		t.Error("a rollback that has bypassed the queue holds others back", err)
	}
	reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{})
	if err != nil || len(reply.Items) != 1 {
		t.Fatal(err)
	}
	nack := willow.Settlement{Item: reply.Items[0].Item, LeaseToken: reply.Items[0].LeaseToken, Action: willow.SettleActionNack}
	if _, err := r.queue.Settle(t.Context(), willow.SettleRequest{Items: []willow.Settlement{nack}}); err != nil {
		t.Fatal(err)
	}
	if err := tryStart(t, r, "shop"); !errors.Is(err, errNotRegained) {
		t.Error("a start takes its slot", err)
	}
	if err := (&keeper{rollouts: r}).regainSlots(t.Context(), nil); err != nil || line["web"] != runningPriority {
		t.Error("it waits like a new version", line, err)
	}
}

func TestAStartLeavesRoomForWhatAnotherReplicaHasNoticed(t *testing.T) {
	server, r, _ := withoutSlot(t)
	r.places.setWithoutSlots(nil, time.Now())
	shell(t, server, "willow rule create one 'namespace=*' --limit 1 && "+
		"willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web --priority 200")
	if err := tryStart(t, r, "shop"); !errors.Is(err, errNotRegained) {
		t.Error("a start takes its slot", err)
	}
}

func TestAStartLeavesRoomForAnotherClusterWhileItsControllerRuns(t *testing.T) {
	server, r, _ := withoutSlot(t)
	shell(t, server, "willow rule create one 'namespace=*' --limit 1 && "+
		"willow item enqueue deployments cluster=eu kind=Deployment namespace=shared name=web --priority 200")
	if err := tryStart(t, r, "shared"); err != nil {
		t.Error("a cluster that is gone holds others back", err)
	}
	err := r.servers.WithLock(t.Context(), r.reporterLock(willow.KV{"cluster": "eu", "kind": "Deployment"}), func(context.Context, *willow.Lock) error {
		return tryStart(t, r, "shared")
	})
	if !errors.Is(err, errNotRegained) || !strings.Contains(err.Error(), "shared/web in the cluster eu") {
		t.Error("a start takes its slot", err)
	}
	// After a short outage, only the lock of its name is left.
	ofName := willow.KV{"controller": "deployments", "cluster": "eu", "purpose": "name"}
	err = r.servers.WithLock(t.Context(), ofName, func(context.Context, *willow.Lock) error { return tryStart(t, r, "shared") })
	if !errors.Is(err, errNotRegained) {
		t.Error("a start takes its slot after an outage", err)
	}
	r.name.uid, r.name.acquired, r.name.renewed = "mine", time.Now(), time.Now()
	if !r.mayRun(t.Context(), willow.ItemInfo{KeyValues: willow.KV{"cluster": "eu", "kind": "Job"}}, map[string]bool{}) {
		t.Error("the cluster that returns first takes its slot")
	}
}

func TestAStartLeavesRoomForAnotherClusterAfterALongOutage(t *testing.T) {
	t.Run("lease", func(t *testing.T) { checkRoomAfterExpiry(t, "") })
	t.Run("maximum runtime", func(t *testing.T) { checkRoomAfterExpiry(t, "--max-runtime 1s") })
}

func checkRoomAfterExpiry(t *testing.T, options string) {
	server, r, _ := withoutSlot(t)
	shell(t, server, "willow rule create one 'namespace=*' --limit 1 && "+
		"willow item enqueue deployments cluster=eu kind=Deployment namespace=shared name=web "+options)
	reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(time.Second)})
	if err != nil {
		t.Fatal(err)
	}
	for began := time.Now(); time.Since(began) < patience; time.Sleep(lookEvery) {
		if item, err := r.queue.GetItem(t.Context(), reply.Items[0].Item); err != nil || item.State != willow.ItemStateInFlight {
			break
		}
	}
	if err := tryStart(t, r, "shared"); !errors.Is(err, errNotRegained) {
		t.Error("it is faster than the controller of that cluster", err)
	}
}

func TestARolloutIsAnnouncedToOtherClustersDespiteAFullQueue(t *testing.T) {
	server, r, _ := withoutSlot(t)
	// The work queue of this test adds nothing, as if Willow refused it.
	if err := (&keeper{rollouts: r}).regainSlots(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	announced, err := replicaOf(t, server, r.objects).waitingForSlots(t.Context())
	want := willow.KV{"cluster": "main", "kind": "Deployment", "namespace": "shop", "name": "web"}
	if err != nil || len(announced) != 1 || !maps.Equal(announced[0].KeyValues, want) {
		t.Error("others take its slot", announced, err)
	}
}

func TestARolloutIsAnnouncedBeforeItsMaximumRuntimeEnds(t *testing.T) {
	server, r, _ := withoutSlot(t)
	shell(t, server, "willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web --max-runtime 19s")
	reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(turnLease)})
	if err != nil {
		t.Fatal(err)
	}
	if item, err := r.queue.GetItem(t.Context(), reply.Items[0].Item); err != nil || hasExpiredClaim(*item) {
		t.Fatal("a start loses its slot while it is sent", err)
	}
	known := map[willow.ID]turn{reply.Items[0].Item: {token: reply.Items[0].LeaseToken}}
	if err := (&turns{rollouts: r, known: known}).look(t.Context()); err != nil {
		t.Fatal(err)
	}
	if announced, err := r.waitingForSlots(t.Context()); err != nil || len(announced) != 1 {
		t.Error("others take its slot", announced, err)
	}
}

func TestARegainedSlotDoesNotCountUnderRateLimitsIfNoReplicaEndsIt(t *testing.T) {
	for name, options := range map[string]string{"its lease ends": "--max-runtime 19s", "its rollout ends": ""} {
		server, r, _ := withoutSlot(t)
		shell(t, server, "willow rule create hourly 'namespace=*' --limit 1 --per 1h && "+
			"willow item enqueue deployments cluster=main kind=Deployment namespace=shop name=web "+options)
		reply, err := r.queue.Dequeue(t.Context(), willow.DequeueRequest{Lease: willow.MillisOf(turnLease)})
		if err != nil {
			t.Fatal(err)
		}
		item, object := willow.Delivered{Item: reply.Items[0].Item, LeaseToken: reply.Items[0].LeaseToken}, r.get(t)
		if err := r.adopt(t.Context(), object, item); err != nil {
			t.Fatal(err)
		}
		if options == "" {
			progress(true, "NewReplicaSetAvailable")(object)
			r.objects = newRollouts(t, object).objects
		}
		known := map[willow.ID]turn{item.Item: {token: item.LeaseToken, overSince: time.Now().Add(-orphanedAfter)}}
		looking := (&turns{rollouts: r, known: known}).look(t.Context())
		next, err := r.servers.Rules().Explain(t.Context(), willow.ExplainRequest{KeyValues: willow.KV{"namespace": "shop"}})
		if err := errors.Join(looking, err); err != nil || !next.Allowed {
			t.Error("it counts as a start after", name, err)
		}
	}
}

func TestAStartLeavesRoomForTheWeightOfARollout(t *testing.T) {
	server, r, _ := withoutSlot(t)
	shell(t, server, "willow queue update deployments --weight 2 && willow rule create three 'namespace=*' --limit 3")
	if err := tryStart(t, r, "shop"); !errors.Is(err, errNotRegained) {
		t.Error("both count 4 of 3", err)
	}
}

func TestAStartLeavesRoomIfRulesAreHidden(t *testing.T) {
	server, r, _ := withoutSlot(t)
	shell(t, server, "willow rule create one 'namespace=*' --limit 1")
	identity := func(servers *willow.Client, name string, grants ...willow.Grant) *willow.Client {
		created, err := servers.Access().CreateIdentity(t.Context(), willow.CreateIdentityRequest{Name: name, Grants: grants})
		if err != nil {
			t.Fatal(err)
		}
		with, err := willow.New(server.URL, willow.WithToken(created.Token))
		if err != nil {
			t.Fatal(err)
		}
		return with
	}
	r.servers = identity(identity(r.servers, "admin", willow.Grant{Allow: []string{"admin"}}), "controller",
		willow.Grant{Allow: []string{"worker", "producer", "queues.manage"}, Queues: []string{"deployments"}},
		willow.Grant{Allow: []string{"locks.read"}},
		willow.Grant{Allow: []string{"limits.read"}, Where: `cluster = "main"`})
	r.queue = r.servers.Queue("deployments")
	if err := tryStart(t, r, "shop"); !errors.Is(err, errNotRegained) || !strings.Contains(err.Error(), "limits.read") {
		t.Error("a hidden rule counts as none", err)
	}
}

func TestAQueuedVersionDoesNotInheritThePriorityOfARunningOne(t *testing.T) {
	server := willowtest.Start(t)
	shell(t, server, "willow queue create deployments && willow item enqueue deployments cluster=main namespace=shop name=web --priority 200")
	r := replicaOf(t, server, newRollouts(t, refused("2")).objects)
	if err := (&reporter{rollouts: r}).report(t.Context()); err != nil {
		t.Fatal(err)
	}
	if waiting, err := r.waitingForSlots(t.Context()); err != nil || len(waiting) > 0 {
		t.Error(waiting, err)
	}
}

func TestAFailedRolloutThatRecoversRegainsItsSlot(t *testing.T) {
	server, r, line := withoutSlot(t)
	r.places.setWithoutSlots(nil, time.Now())
	// Its item is gone, for example because it was paused meanwhile.
	r.places.noteAll(Deployment).Update(event.UpdateEvent{ObjectOld: rolling(deadlineExceeded), ObjectNew: r.get(t)})
	shell(t, server, "willow rule create one 'namespace=*' --limit 1")
	if err := tryStart(t, r, "shop"); !errors.Is(err, errNotRegained) {
		t.Error("a start takes its slot", err)
	}
	if err := (&keeper{rollouts: r}).regainSlots(t.Context(), nil); err != nil || line["web"] != runningPriority {
		t.Error("it runs without a slot", line, err)
	}
}

func TestATurnThatIsNotWithdrawnRegainsItsSlot(t *testing.T) {
	server := willowtest.Start(t)
	for revision, needsSlot := range map[string]bool{"2": true, withdrawn + "2": false} {
		object := refused("2")
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: revision, revisionOf: "1"})
		object.Object["status"].(map[string]any)["conditions"].([]any)[0].(map[string]any)["message"] = "exceeded quota"
		r := replicaOf(t, server, newRollouts(t, object).objects)
		r.keys = willow.KV{"cluster": "main", "kind": "Deployment"}
		if err := r.survey(t.Context()); err != nil || r.places.withoutSlots()[request.NamespacedName] != needsSlot {
			t.Error(revision, r.places.withoutSlots(), err)
		}
	}
}

func TestAnObjectThatHasLeftTheQueueRegainsNoSlot(t *testing.T) {
	_, r, _ := withoutSlot(t)
	leave := func(annotations map[string]string) {
		delete(annotations, Queue)
		annotations[Turn] = "item/1-token"
	}
	if err := r.change(t.Context(), r.get(t), leave); err != nil || !Deployment.isRunning(r.get(t)) {
		t.Fatal(err)
	}
	if err := r.survey(t.Context()); err != nil || len(r.places.withoutSlots()) > 0 {
		t.Error("a failed pod takes a slot", err)
	}
}

func TestAWatchEndsWhenItsSlotIsLost(t *testing.T) {
	r, line := withQueue(t, rolling("ReplicaSetUpdated"), "")
	r.places.setWithoutSlots(map[client.ObjectKey]bool{request.NamespacedName: true}, time.Now().Add(time.Hour))
	if mustEnd(t, r.start(t)); line["web"] != runningPriority {
		t.Error("it cannot get another item", line)
	}
}

func TestAControllerThatStartsWaitsIfTheQueueWasJustReplaced(t *testing.T) {
	server, first, _ := withoutSlot(t)
	settle := func(keeper *keeper) {
		t.Helper()
		for range 2 {
			if err := errors.Join(keeper.restores.check(t.Context()), keeper.noteSettled(t.Context())); err != nil {
				t.Fatal(err)
			}
			keeper.stateSince = time.Time{}
		}
	}
	waits := func() bool {
		t.Helper()
		next := replicaOf(t, server, first.objects)
		if err := next.noticeEarlierLoss(t.Context()); err != nil {
			t.Fatal(err)
		}
		return next.isRegaining()
	}
	keeper := &keeper{rollouts: first}
	if settle(keeper); waits() {
		t.Error("an ordinary restart delays rollouts")
	}
	shell(t, server, "willow queue taint deployments --query 'name = \"web\"' --with frozen")
	if waits() {
		t.Error("a freeze counts as a new queue")
	}
	shell(t, server, "willow queue delete deployments")
	if !waits() {
		t.Error("it does not miss the queue")
	}
	shell(t, server, "willow queue create deployments")
	first.places.regain()
	if settle(keeper); !waits() {
		t.Error("a restart ends the wait")
	}
	first.places.replaced = time.Now().Add(-regainTime)
	if settle(keeper); waits() {
		t.Error("each later restart delays rollouts")
	}
}

func TestAStallIsReportedOnceAfterTheDeadline(t *testing.T) {
	object, stalled, now := rolling("ReplicaSetUpdated"), &stall{}, time.Now()
	object.Object["spec"] = map[string]any{"progressDeadlineSeconds": int64(60)}
	for _, step := range []struct {
		seconds time.Duration
		begins  bool
	}{{0, false}, {89, false}, {90, true}, {91, false}} {
		if stalled.begins(object, now.Add(step.seconds*time.Second)) != step.begins {
			t.Errorf("%+v", step)
		}
	}
}

func TestAStartLeavesRoomUnderTheCurrentValueOfAnAdaptiveLimit(t *testing.T) {
	server, r, _ := withoutSlot(t)
	shell(t, server, "willow rule create two 'namespace=*' --limit 2 --adaptive")
	if err := tryStart(t, r, "shop"); err != nil {
		t.Fatal("there is room for both", err)
	}
	shell(t, server, "willow queue create other && willow item enqueue other namespace=shop && willow item enqueue other namespace=shop n=2")
	other := r.servers.Queue("other")
	reply, err := other.Dequeue(t.Context(), willow.DequeueRequest{MaxItems: 2})
	if err != nil {
		t.Fatal(err)
	}
	for _, item := range reply.Items {
		overloaded := willow.Settlement{Item: item.Item, LeaseToken: item.LeaseToken, Action: willow.SettleActionAck, Signal: willow.SignalOverloaded}
		if _, err := other.Settle(t.Context(), willow.SettleRequest{Items: []willow.Settlement{overloaded}}); err != nil {
			t.Fatal(err)
		}
	}
	if err := tryStart(t, r, "shop"); !errors.Is(err, errNotRegained) {
		t.Error("it leaves room only under the ceiling", err)
	}
}
