package deployments

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// shell runs a command, in which `willow` calls this server.
func shell(t *testing.T, server *willowtest.Server, command string) {
	t.Helper()
	run := exec.Command("sh", "-c", `willow() { command "${WILLOW_BIN:-willow}" "$@"; }; `+command)
	run.Env = append(os.Environ(), "WILLOW_SERVER="+server.URL)
	if output, err := run.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, output)
	}
}

// backedUp returns a server with the queue, and a backup of it.
func backedUp(t *testing.T) (*willowtest.Server, string) {
	server, backup := willowtest.Start(t), filepath.Join(t.TempDir(), "backup")
	shell(t, server, "willow queue create deployments && willow cluster backup --file "+backup)
	return server, backup
}

// replicaOf returns a new replica that uses this server and these objects.
func replicaOf(t *testing.T, server *willowtest.Server, objects client.Client) *rollouts {
	r := newRollouts(t, refused("2"))
	r.objects, r.live, r.servers = objects, objects, server.Client(t)
	r.queue = r.servers.Queue("deployments")
	return r
}

func TestARestoreFreezesRolloutsUntilAnOperatorReleasesThem(t *testing.T) {
	original, backup := backedUp(t)
	objects := newRollouts(t, refused("2")).objects
	if err := replicaOf(t, original, objects).restores.admit(t.Context(), refused("2")); err != nil {
		t.Fatal("a new controller holds rollouts back", err)
	}
	// Each restore counts, also a second one of the same backup.
	for range 2 {
		restored := willowtest.Start(t, "--restore", backup)
		shell(t, restored, `willow queue taint deployments --query 'cluster = "main" and kind exists' --with own`)
		// The second replica finds the record up to date, but has got its item before the taint.
		for range 2 {
			r := replicaOf(t, restored, objects)
			if result, err := r.Reconcile(t.Context(), request); err != nil || result.RequeueAfter == 0 || !isHeld(Deployment, r.get(t)) {
				t.Fatal("the rollout begins", result, err)
			}
		}
		r, hotfix := replicaOf(t, restored, objects), refused("2")
		hotfix.SetAnnotations(map[string]string{Tolerate: RestoredTaint})
		if err := r.restores.admit(t.Context(), hotfix); err != nil {
			t.Error("a toleration does not count", err)
		}
		_, cure, _ := strings.Cut(r.restores.reason(willow.Taint{}), "then run: ")
		shell(t, restored, cure)
		if err := replicaOf(t, restored, objects).restores.admit(t.Context(), refused("2")); err != nil {
			t.Error("the rollout stays frozen", err)
		}
		if left, err := r.queue.Taints(t.Context()); err != nil || len(left.QueryTaints) != 1 || left.QueryTaints[0].Taints[0].Key != "own" {
			t.Errorf("the operator's own freeze is lost: %+v, %v", left, err)
		}
	}
}

func TestAReplicaWithoutItsRecordStillNoticesARestore(t *testing.T) {
	for name, refusal := range map[string]error{
		"no permission": noPermission,
		"no ConfigMaps": &meta.NoKindMatchError{GroupKind: corev1.SchemeGroupVersion.WithKind("ConfigMap").GroupKind()},
	} {
		t.Run(name, func(t *testing.T) { checkRestoreWithoutRecord(t, refusal) })
		t.Run(name+" for a while", func(t *testing.T) { checkRestoreWithLateRecord(t, refusal) })
	}
}

// unreadable is a client whose reads fail.
func unreadable(refusal error) client.Client {
	get := func(context.Context, client.WithWatch, client.ObjectKey, client.Object, ...client.GetOption) error {
		return refusal
	}
	return fake.NewClientBuilder().WithInterceptorFuncs(interceptor.Funcs{Get: get}).Build()
}

func checkRestoreWithLateRecord(t *testing.T, refusal error) {
	original, backup := backedUp(t)
	objects := fake.NewClientBuilder().Build()
	if err := replicaOf(t, original, objects).restores.check(t.Context()); err != nil {
		t.Fatal(err)
	}
	r := replicaOf(t, willowtest.Start(t, "--restore", backup), unreadable(refusal))
	if err := r.restores.admit(t.Context(), refused("2")); !errors.Is(err, errRecordRefused) {
		t.Fatal("a single refusal lets the rollout begin", err)
	}
	r.restores.refusedSince = time.Now().Add(-refusalGrace)
	if err := r.restores.admit(t.Context(), refused("2")); err != nil {
		t.Fatal("rollouts need the record", err)
	}
	r.live, r.restores.compared = unreadable(errors.New("another read")), r.restores.compared.Add(time.Hour)
	if err := r.restores.admit(t.Context(), refused("2")); err != nil {
		t.Fatal("each rollout of a burst reads the record", err)
	}
	r.objects, r.live, r.restores.compared = objects, objects, time.Time{}
	if err := r.restores.admit(t.Context(), refused("2")); !errors.Is(err, errRestored) {
		t.Error("the record is not read again", err)
	}
}

func checkRestoreWithoutRecord(t *testing.T, refusal error) {
	original, backup := backedUp(t)
	r := replicaOf(t, original, unreadable(refusal))
	if err := r.restores.admit(t.Context(), refused("2")); !errors.Is(err, errRecordRefused) {
		t.Fatal("a single refusal lets the rollout begin", err)
	}
	r.restores.refusedSince = time.Now().Add(-refusalGrace)
	r.servers = willowtest.Start(t, "--restore", backup).Client(t)
	r.queue = r.servers.Queue("deployments")
	if err := r.restores.admit(t.Context(), refused("2")); !errors.Is(err, errRestored) {
		t.Error("the rollout begins", err)
	}
}

var noPermission = apierrors.NewForbidden(corev1.Resource("configmaps"), recordName, errors.New(`cannot get resource "configmaps" in API group ""`))

func TestAMomentWithoutPermissionDoesNotHideALostRecord(t *testing.T) {
	_, backup := backedUp(t)
	used := refused("2")
	used.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
	r := replicaOf(t, willowtest.Start(t, "--restore", backup), newRollouts(t, used).objects)
	r.live = unreadable(noPermission)
	if err := r.restores.admit(t.Context(), used); !errors.Is(err, errRecordRefused) {
		t.Fatal(err)
	}
	if r.live = r.objects; !errors.Is(r.restores.admit(t.Context(), used), errRestored) {
		t.Error("the rollout begins")
	}
}

func TestAReplicaWithoutItsRecordNoticesARestoreBeforeItsFirstContact(t *testing.T) {
	_, backup := backedUp(t)
	added := time.Now().Add(-time.Second)
	r := replicaOf(t, willowtest.Start(t, "--restore", backup), unreadable(noPermission))
	r.added, r.restores.refusedSince = added, added.Add(-refusalGrace)
	if err := r.restores.admit(t.Context(), refused("2")); !errors.Is(err, errRestored) {
		t.Error("the rollout begins", err)
	}
}

func TestAnOutdatedRecordDoesNotHideAReturnToItsData(t *testing.T) {
	original, _ := backedUp(t)
	r := replicaOf(t, original, newRollouts(t, refused("2")).objects)
	if err := r.restores.admit(t.Context(), refused("2")); err != nil {
		t.Fatal(err)
	}
	// Meanwhile, it has used other data, which it could not note.
	r.restores.known, r.restores.isStored = origin{restore: notRestored, cluster: "other"}, false
	if err := r.restores.admit(t.Context(), refused("2")); !errors.Is(err, errRestored) {
		t.Error("the rollout begins", err)
	}
}

func TestASecondRestoreKeepsTheTimeOfTheFirst(t *testing.T) {
	original, _ := backedUp(t)
	r, first := replicaOf(t, original, nil), "2026-03-01T12:00:00Z"
	err := errors.Join(r.restores.freeze(t.Context(), first), r.restores.freeze(t.Context(), "2026-03-01T13:00:00Z"))
	reply, reading := r.queue.Taints(t.Context())
	if err := errors.Join(err, reading); err != nil {
		t.Fatal(err)
	}
	if taints := r.restores.ownTaints(reply.QueryTaints); len(taints) != 1 || taints[0].Value != first {
		t.Error("nobody repeats the freezes in between", taints)
	}
}

func TestABackupWithoutTheQueueNamesNoTime(t *testing.T) {
	_, backup := backedUp(t)
	server := willowtest.Start(t, "--restore", backup)
	r := replicaOf(t, server, nil)
	if found, err := r.readState(t.Context()); err != nil || found.asOf == "" {
		t.Error("a backup with the queue names no time", err)
	}
	shell(t, server, "willow queue create other")
	r.queue = r.servers.Queue("other")
	if found, err := r.readState(t.Context()); err != nil || found.asOf != "" {
		t.Error("nobody repeats the earlier freezes", err)
	}
}

func TestAClusterWithoutItsRecordFollowsTheFreezeOfAnother(t *testing.T) {
	server, used := willowtest.Start(t), refused("2")
	used.SetAnnotations(map[string]string{Queue: "yes", Turn: "item/1-token"})
	shell(t, server, `willow queue create deployments && willow queue taint deployments --query 'cluster = "eu"' --with willow-restored`)
	if err := replicaOf(t, server, newRollouts(t, used).objects).restores.admit(t.Context(), used); !errors.Is(err, errRestored) {
		t.Error("the rollout begins", err)
	}
}

func TestRunningRolloutsDoNotWaitForTheRecord(t *testing.T) {
	_, r, _ := withoutSlot(t)
	r.live, r.surveyed, r.added = unreadable(apierrors.NewInternalError(errors.New("etcd fails"))), make(chan struct{}), time.Now()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go r.surveyUntilDone(ctx)
	isSurveyed := r.isSurveyed(ctx, patience)
	if _, err := r.checkRoom(ctx, "item"); !isSurveyed || !errors.Is(err, errTooEarly) {
		t.Error("they do not regain their slots, or others start too early")
	}
}

func TestTheRecordNeedsNoTypeInTheScheme(t *testing.T) {
	original, backup := backedUp(t)
	objects := fake.NewClientBuilder().WithScheme(runtime.NewScheme()).Build()
	if err := replicaOf(t, original, objects).restores.admit(t.Context(), refused("2")); err != nil {
		t.Fatal("no rollout begins", err)
	}
	restored := willowtest.Start(t, "--restore", backup)
	if err := replicaOf(t, restored, objects).restores.admit(t.Context(), refused("2")); !errors.Is(err, errRestored) {
		t.Error("a new replica does not notice the restore", err)
	}
}

func TestAWillowWithoutItsDataFreezesRollouts(t *testing.T) {
	original, _ := backedUp(t)
	objects := fake.NewClientBuilder().Build()
	running := replicaOf(t, original, objects)
	if err := running.restores.admit(t.Context(), refused("2")); err != nil {
		t.Fatal(err)
	}
	for name, r := range map[string]*rollouts{"running": running, "new": replicaOf(t, original, objects)} {
		empty, _ := backedUp(t)
		r.servers = empty.Client(t)
		r.queue = r.servers.Queue("deployments")
		if err := r.restores.admit(t.Context(), refused("2")); !errors.Is(err, errRestored) {
			t.Errorf("a %s replica lets the rollout begin: %v", name, err)
		}
	}
}

func TestARecordOfAnEarlierReleaseFreezesNothing(t *testing.T) {
	server, _ := backedUp(t)
	key := "deployments.main"
	for name, data := range map[string]map[string]string{
		"an upgrade":                   {key: notRestored},
		"a restore during a downgrade": {key: notRestored, clusterKey(key): "restored at revision 7, another-cluster"},
	} {
		record := &corev1.ConfigMap{Data: data}
		record.Namespace, record.Name = "willow-system", recordName
		objects := fake.NewClientBuilder().WithObjects(record).Build()
		if err := replicaOf(t, server, objects).restores.admit(t.Context(), refused("2")); err != nil {
			t.Error(name, err)
		}
		if err := objects.Get(t.Context(), client.ObjectKeyFromObject(record), record); err != nil || record.Data[key] != notRestored ||
			!strings.HasPrefix(record.Data[clusterKey(key)], notRestored+", ") {
			t.Error(name, record.Data, err)
		}
	}
}

func TestARestoreIsNoticedIfTheRecordWasLostToo(t *testing.T) {
	_, backup := backedUp(t)
	restored := willowtest.Start(t, "--restore", backup)
	// Without a turn, it is a first installation.
	for _, step := range []struct {
		turn string
		want error
	}{{"", nil}, {"item/1-token", errRestored}} {
		object := refused("2")
		object.SetAnnotations(map[string]string{Queue: "yes", Turn: step.turn})
		if err := replicaOf(t, restored, newRollouts(t, object).objects).restores.admit(t.Context(), object); !errors.Is(err, step.want) {
			t.Error(step, err)
		}
	}
}
