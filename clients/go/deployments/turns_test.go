package deployments

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	willow "github.com/willow-project/willow/clients/go"
)

func TestARolloutOutlivesItsReplica(t *testing.T) {
	r := newRollouts(t, held("a", 1))
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := r.Reconcile(ctx, request)
		ended <- err
	}()
	for began := time.Now(); Deployment.isStopped(r.get(t)); time.Sleep(time.Millisecond) {
		if time.Since(began) > patience {
			t.Fatal("the object does not get its turn")
		}
	}
	stop()
	mustEnd(t, ended)
	if left := r.items.(*fakeItems).left; len(left) != 1 || left[0] != request {
		t.Error("the item returns to the queue, and another rollout begins", left)
	}
	if token := tokenOf(r.get(t), "item"); token != "1-token" {
		t.Errorf("other replicas cannot renew the lease: %q", token)
	}
}

func TestALostAnswerOfTheAPIServerLosesNoTurn(t *testing.T) {
	r := newRollouts(t, held("a", 1))
	patches := 0
	r.objects = interceptor.NewClient(r.objects.(client.WithWatch), interceptor.Funcs{Patch: func(
		ctx context.Context, objects client.WithWatch, object client.Object, patch client.Patch, options ...client.PatchOption,
	) error {
		if slices.Contains(options, client.PatchOption(client.DryRunAll)) {
			return nil
		}
		patches++
		return errors.Join(objects.Patch(ctx, object, patch, options...), errors.New("the connection was closed"))
	}})
	ended := r.start(t)
	object := r.get(t)
	progress(true, "")(object)
	if err := r.objects.Status().Update(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	if mustEnd(t, ended); patches != 1 {
		t.Errorf("the object was let go %d times", patches)
	}
}

// progress is the status of a Deployment whose new pods are there, or not.
func progress(isDone bool, reason string) func(*unstructured.Unstructured) {
	return func(object *unstructured.Unstructured) {
		updated := int64(0)
		if isDone {
			updated = 1
		}
		object.Object["status"] = map[string]any{
			"observedGeneration": object.GetGeneration(), "replicas": int64(1), "updatedReplicas": updated, "availableReplicas": int64(1),
			"conditions": []any{map[string]any{"type": "Progressing", "reason": reason}},
		}
	}
}

func TestTurnsWithoutAReplicaAreRenewedAndEnded(t *testing.T) {
	running, done, failed := progress(false, ""), progress(true, ""), progress(false, "ProgressDeadlineExceeded")
	for name, test := range map[string]struct {
		// change makes the object of the turn from one that runs.
		change    func(object *unstructured.Unstructured)
		leaseLeft time.Duration
		// overFor is how long the rollout was seen to be over. 0 means not yet.
		overFor time.Duration
		want    willow.SettleAction
	}{
		"its replica renews the lease":       {running, turnLease, 0, willow.SettleActionExtend},
		"nobody renews the lease":            {running, time.Minute, 0, willow.SettleActionExtend},
		"its replica may still end the turn": {done, turnLease, time.Second, ""},
		"nobody ends the turn":               {done, turnLease, time.Minute, willow.SettleActionAck},
		"it has failed":                      {failed, turnLease, time.Minute, willow.SettleActionNack},
		"a person has paused it": {
			func(object *unstructured.Unstructured) {
				object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
				object.Object["spec"] = map[string]any{"paused": true}
			},
			time.Minute, time.Minute, willow.SettleActionExtend,
		},
		"a newer version waits": {
			func(object *unstructured.Unstructured) { object.Object["spec"] = map[string]any{"paused": true} }, turnLease, time.Minute,
			willow.SettleActionAck,
		},
		"its replica waits for a ReplicaSet": {
			func(object *unstructured.Unstructured) {
				object.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token", Revision: "2"})
				object.Object["status"] = refused("3").Object["status"]
			},
			turnLease, orphanedAfter, "",
		},
		"there is a new object with the same name": {
			func(object *unstructured.Unstructured) { object.SetAnnotations(nil) }, turnLease, time.Minute, willow.SettleActionAck,
		},
	} {
		object := held("a", 1)
		object.SetAnnotations(map[string]string{Turn: "item/1-token"})
		object.Object["spec"] = map[string]any{"replicas": int64(1)}
		test.change(object)
		turns := turns{rollouts: newRollouts(t, object), known: map[willow.ID]turn{}}
		turns.doubtTime = time.Hour
		if test.overFor > 0 {
			turns.known["item"] = turn{token: "1-token", overSince: time.Now().Add(-test.overFor)}
		}
		item := willow.ItemInfo{
			ID: "item", KeyValues: willow.KV{"namespace": "shop", "name": "web"}, LeaseExpiresIn: new(willow.MillisOf(test.leaseLeft)),
		}
		_, settlement, err := turns.lookAt(t.Context(), item)
		got := willow.SettleAction("")
		if settlement != nil && settlement.LeaseToken == "1-token" {
			got = settlement.Action
		}
		if err != nil || got != test.want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

func TestADeletedRolloutWithoutAReplicaFreesItsPlace(t *testing.T) {
	for name, test := range map[string]struct{ turn, want string }{
		"its turn goes on":                  {"item/1-token", "1-token"},
		"there is a turn of a newer object": {"old/1-token", ""},
	} {
		ended := ""
		server := httptest.NewServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
			if strings.HasSuffix(request.URL.Path, "/settle") {
				var body willow.SettleRequest
				if err := json.NewDecoder(request.Body).Decode(&body); err != nil || body.Items[0].Action != willow.SettleActionAck {
					t.Error(name, body, err)
				}
				ended = string(body.Items[0].LeaseToken)
			}
			_, _ = answer.Write([]byte(`{"items": [{"id": "item", "state": "in_flight"}], "results": []}`))
		}))
		defer server.Close()
		servers, err := willow.New(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		deleted := held("a", 1)
		deleted.SetAnnotations(map[string]string{Turn: test.turn})
		(&rollouts{kind: Deployment, queue: servers.Queue("deployments")}).endTurn(t.Context(), deleted)
		if ended != test.want {
			t.Errorf("%s: %q", name, ended)
		}
	}
}

func TestAWatchEndsAfterARestoreOfEtcd(t *testing.T) {
	r, released := newRollouts(t, runs()), runs()
	released.SetGeneration(released.GetGeneration() + 30)
	ctx, cancel := context.WithTimeout(t.Context(), patience+compareEvery)
	defer cancel()
	if err := r.watch(ctx, released, time.Time{}, time.Time{}); err != nil {
		t.Error("it waits for a generation that is lost", err)
	}
}
