package deployments

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
)

// added has the priority with which each name was put in line.
type added map[string]int

// adding is held while something is added. Like a real queue, this one is used by several goroutines.
var adding sync.Mutex

func (a added) AddWithOpts(options priorityqueue.AddOpts, requests ...reconcile.Request) {
	adding.Lock()
	defer adding.Unlock()
	for _, request := range requests {
		a[request.Name] = *options.Priority
	}
}

// withQueue returns a controller that has seen an object, and whose queue has these items.
func withQueue(t *testing.T, object *unstructured.Unstructured, items string) (*rollouts, added) {
	server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(answer, `{"items": [%s]}`, items)
	}))
	t.Cleanup(server.Close)
	servers, err := willow.New(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	r, line := newRollouts(t, object), added{}
	r.queue, r.places.line = servers.Queue("deployments"), line
	r.places.noteAll(Deployment).Create(event.CreateEvent{Object: object})
	return r, line
}

// rolling returns a Deployment whose turn has come, with the item "old".
func rolling(reason string) *unstructured.Unstructured {
	object := refused("2")
	object.SetAnnotations(map[string]string{Queue: "yes", Revision: "2", Turn: "old/1-token"})
	progress(false, reason)(object)
	return object
}

func TestAnObjectWhoseItemIsGoneGetsInLineAgain(t *testing.T) {
	for name, test := range map[string]struct {
		item, reason string
		want         added
	}{
		"its item is there": {"web", "2 before it", added{}},
		"its item is gone":  {"other", waitsForTurn, added{"web": 0}},
	} {
		r, line := withQueue(t, refused("2"), fmt.Sprintf(`{"key_values": {"namespace": "shop", "name": %q}}`, test.item))
		keeper := &keeper{rollouts: r}
		if err := keeper.compare(t.Context()); err != nil || len(line) > 0 {
			t.Errorf("%s: it is added twice if its item is on its way: %v", name, err)
		}
		err := keeper.compare(t.Context())
		if reason := r.get(t).GetAnnotations()[Waiting]; err != nil || !maps.Equal(line, test.want) || reason != test.reason {
			t.Errorf("%s: %v, %q, %v", name, line, reason, err)
		}
	}
}

func TestAnObjectWhoseItemIsNotAcceptedSaysSo(t *testing.T) {
	r, _ := withQueue(t, refused("2"), "")
	keeper := &keeper{rollouts: r}
	for range refusedAfter {
		if err := keeper.compare(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if reason := r.get(t).GetAnnotations()[Waiting]; reason != notAccepted {
		t.Error(reason)
	}
}

func TestRunningRolloutsGoFirstInANewQueue(t *testing.T) {
	for name, test := range map[string]struct {
		object *unstructured.Unstructured
		want   added
	}{
		"it runs":                {rolling("ReplicaSetUpdated"), added{"web": runningPriority}},
		"it waits":               {refused("2"), added{}},
		"it has only lost a pod": {rolling("NewReplicaSetAvailable"), added{}},
	} {
		r, line := withQueue(t, test.object, "")
		if r.places.regain(); !maps.Equal(line, test.want) {
			t.Errorf("%s: %v", name, line)
		}
	}
}

func TestNothingBeginsAtOnceInANewQueue(t *testing.T) {
	r, _ := withQueue(t, refused("2"), "")
	r.places.regain()
	if result, err := r.Reconcile(t.Context(), request); err != nil || result.RequeueAfter == 0 || !isHeld(Deployment, r.get(t)) {
		t.Error("it does not wait for the running rollouts", result, err)
	}
	r.places.replaced = time.Now().Add(-regainTime)
	if _, _, err := r.begin(t.Context(), request, &claim{began: time.Now()}); errors.Is(err, errTooEarly) || isHeld(Deployment, r.get(t)) {
		t.Error("it waits for ever", err)
	}
}

func TestARunningRolloutChangesToItsNewItem(t *testing.T) {
	r, line := withQueue(t, rolling("ReplicaSetUpdated"), "")
	ended := r.start(t)
	for began := time.Now(); tokenOf(r.get(t), "item") == ""; time.Sleep(time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("other replicas cannot renew the lease")
		}
	}
	// The worker gives up the item of the old queue. Otherwise, the object could not get a new one.
	r.places.regain()
	if mustEnd(t, ended); line["web"] != runningPriority {
		t.Error("it is not in line", line)
	}
}

func TestEachObjectOfALongQueueSaysThatItWaits(t *testing.T) {
	r := newRollouts(t, refused("2"))
	var objects []*unstructured.Unstructured
	for i := range mostCounted + 1 {
		object := refused("2")
		object.SetName(fmt.Sprint("web-", i))
		object.SetAnnotations(map[string]string{Queue: "yes"})
		if err := r.objects.Create(t.Context(), object); err != nil {
			t.Fatal(err)
		}
		object.Object["status"] = refused("2").Object["status"]
		if err := r.objects.Status().Update(t.Context(), object); err != nil {
			t.Fatal(err)
		}
		r.places.noteAll(Deployment).Create(event.CreateEvent{Object: object})
		objects = append(objects, object)
	}
	reporter := &reporter{rollouts: r}
	for range 2 {
		reporter.reportOthers(t.Context(), nil)
	}
	for _, object := range objects {
		if err := r.objects.Get(t.Context(), client.ObjectKeyFromObject(object), object); err != nil || object.GetAnnotations()[Waiting] == "" {
			t.Error(object.GetName(), err)
		}
	}
}
