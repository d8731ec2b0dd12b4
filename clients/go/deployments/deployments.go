// Package deployments lets the rollouts of Kubernetes wait in a Willow queue: one at a time for each object, always the newest
// version, and only as many as the limits of Willow allow.
//
// A policy in the API server holds each new version back: see hold.go and manifests/policy.yaml. The controller of this package
// adds the object to a queue in Willow. When its turn has come, the controller lets it go, and keeps its slot under the limits
// until the rollout is done.
//
// See docs/kubernetes/rollouts.md.
package deployments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/tools/events"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
	willowqueue "github.com/willow-project/willow/clients/go/controller"
	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/pod"
)

const (
	// Label selects objects that the policies of earlier releases hold back. Today, this is the annotation [Queue].
	Label = "willow.dev/queue"
	// Held is the annotation of objects that such a policy has paused. Without it, a person has, and the controller respects that.
	Held = "willow.dev/held"
	// Waiting is the annotation that says why an object waits, how many are before it, and when it will begin.
	Waiting = "willow.dev/waiting"
	// Turn is the annotation that names the item of the last rollout, and its lease token. See [turns].
	Turn = "willow.dev/turn"
	// TurnFor is the annotation with the uid of the object that has had the turn, so that a copy does not have it, too.
	TurnFor = "willow.dev/turn-for"

	// lease is after what time other replicas take over the work of one that has crashed.
	lease = 10 * time.Second
	// turnLease is how long a rollout keeps its slot under the limits while no controller runs, or none can reach Willow. Without its
	// slot, another one could begin too early. An object that is deleted while no controller runs also keeps its slot for so long.
	turnLease = 10 * time.Minute
	// lookEvery is how often the controller looks whether a rollout is done. It looks into its own cache.
	lookEvery = 200 * time.Millisecond
	// oldStatus is how long Kubernetes may still report that the version before has failed.
	oldStatus = 10 * time.Second
)

// Options are those of a controller for one kind of objects.
type Options struct {
	// The name of this Kubernetes cluster. Rules can count several clusters together, or each of them. The manager stops with an error if
	// another cluster has the name.
	Cluster string
	// The name of the queue in Willow. The default is deployments. All kinds and clusters can share it.
	Queue string
	// Which objects wait in the queue.
	Kind Kind
	// The most rollouts that one replica watches at the same time. The default is 1000. Use rules of Willow for other limits.
	MaxRollouts int
	// More options of the queue.
	QueueOptions []willowqueue.Option
	// The taints that hold no rollout back. Single objects can have more, in the annotation [Tolerate].
	Tolerations []willow.Toleration
	// Where the ConfigMap willow-rollouts is, by which the controller notices a restore of Willow. The default is the namespace of the
	// pod, or willow-system outside of a pod.
	Namespace string
}

// helpers add the controllers that look after objects outside of their turns.
var helpers = []func(manager ctrl.Manager, rollouts *rollouts, name string) error{addLeftovers, addUnstarted, addUndoGuard, addCatchUp, addRepaired, addZeroGuard}

// addHelper adds one of the [helpers]. It runs on every replica, for the events that pass the filter.
func (r *rollouts) addHelper(manager ctrl.Manager, name string, filter predicate.Predicate, workers int, helper reconcile.Reconciler) error {
	return ctrl.NewControllerManagedBy(manager).Named(name).
		For(r.kind.object(), builder.WithPredicates(filter)).
		WithOptions(controller.Options{NeedLeaderElection: new(false), MaxConcurrentReconciles: workers}).
		Complete(helper)
}

// Add adds a controller to a manager. All replicas of the manager work, so it needs no leader.
func Add(manager ctrl.Manager, servers *willow.Client, options Options) error {
	if options.Queue == "" {
		options.Queue = "deployments"
	}
	if options.MaxRollouts == 0 {
		options.MaxRollouts = 1000
	}
	keys := willow.KV{"cluster": options.Cluster, "kind": options.Kind.Kind}
	name := strings.ToLower(options.Kind.Kind) + "-rollouts"
	rollouts := &rollouts{
		kind: options.Kind, objects: manager.GetClient(), live: manager.GetAPIReader(), events: manager.GetEventRecorder(name),
		servers: servers, queue: servers.Queue(options.Queue), keys: keys, tolerations: options.Tolerations, doubtTime: writeTimeout,
		slowFailure: compareEvery, added: time.Now(), surveyed: make(chan struct{}), written: cache.NewExpiring(),
	}
	rollouts.restores = &restores{rollouts: rollouts, cluster: options.Cluster, namespace: cmp.Or(options.Namespace, pod.Namespace())}
	if err := manager.Add(&reporter{rollouts: rollouts, turns: turns{rollouts: rollouts}}); err != nil {
		return err
	}
	if err := manager.Add(&keeper{rollouts: rollouts}); err != nil {
		return err
	}
	for _, add := range helpers {
		if err := add(manager, rollouts, name); err != nil {
			return err
		}
	}
	allKinds.Store(rollouts, true)
	queue := append([]willowqueue.Option{
		willowqueue.QueueName(options.Queue), willowqueue.Keys(keys), willowqueue.Lease(lease), willowqueue.AfterLoss(rollouts.places.regain),
		willowqueue.Tolerate(options.Tolerations...), willowqueue.AroundCreate(rollouts.restores.prepare),
	}, options.QueueOptions...)
	return ctrl.NewControllerManagedBy(manager).Named(name).
		Watches(options.Kind.object(), rollouts.inLine(), builder.WithPredicates(rollouts.places.noteAll(options.Kind), newVersions(options.Kind))).
		WithOptions(controller.Options{
			NewQueue: rollouts.newQueue(willowqueue.NewQueue(servers, queue...)), NeedLeaderElection: new(false),
			MaxConcurrentReconciles: options.MaxRollouts,
		}).
		Complete(rollouts)
}

// newVersions selects the events after which a rollout has to wait in the queue.
func newVersions(kind Kind) predicate.Predicate {
	return predicate.Funcs{
		CreateFunc: func(e event.CreateEvent) bool { return isHeld(kind, e.Object) },
		UpdateFunc: func(e event.UpdateEvent) bool {
			isNew := !isHeld(kind, e.ObjectOld) || isNewGeneration(e.ObjectOld, e.ObjectNew)
			// A version that Kubernetes cannot create repairs nothing.
			breaks := isBroken(kind, e.ObjectNew) && !isBroken(kind, e.ObjectOld) && !strings.HasPrefix(own(e.ObjectNew, Revision), withdrawn)
			// Its item is retried after a backoff.
			isWithdrawal := hasUnusedTurn(e.ObjectOld) && withdrawnRevision(e.ObjectNew) != ""
			return isHeld(kind, e.ObjectNew) && (isNew || breaks) && !isWithdrawal || returnsToPausedRollout(kind, e.ObjectOld, e.ObjectNew)
		},
		GenericFunc: func(event.GenericEvent) bool { return false },
	}
}

// isNewGeneration ignores that Kubernetes raises the generation of a Deployment for scaling, and for a change of [Waiting] or [usedBy].
// Otherwise, an autoscaler or the report of a failure would end a backoff.
func isNewGeneration(before, after client.Object) bool {
	old, isUnstructured := before.(*unstructured.Unstructured)
	if !isUnstructured || before.GetGeneration() == after.GetGeneration() {
		return before.GetGeneration() != after.GetGeneration()
	}
	oldSpec, _, _ := unstructured.NestedMap(old.Object, "spec")
	newSpec, _, _ := unstructured.NestedMap(after.(*unstructured.Unstructured).Object, "spec")
	differs := func(name string) bool { return before.GetAnnotations()[name] != after.GetAnnotations()[name] }
	isExplained := differs(Waiting) || differs(usedBy) || oldSpec["replicas"] != newSpec["replicas"] && !differs(Tolerate)
	delete(oldSpec, "replicas")
	delete(newSpec, "replicas")
	return !isExplained || !equality.Semantic.DeepEqual(oldSpec, newSpec)
}

// rollouts lets objects go when their turn has come.
type rollouts struct {
	kind    Kind
	objects client.Client
	// live reads from the API server, and not from the cache.
	live    client.Reader
	events  events.EventRecorder
	servers *willow.Client
	queue   *willow.Queue
	keys    willow.KV
	// tolerations are those of all objects.
	tolerations []willow.Toleration
	restores    *restores
	name        clusterName
	// doubtTime is how long a start without a clear response may still take effect.
	doubtTime time.Duration
	// slowFailure is how long a start may hold its slot before it fails, and still keep its position in the queue.
	slowFailure time.Duration
	// added is when [Add] was called. surveyed is closed once [rollouts.survey] has succeeded.
	added    time.Time
	surveyed chan struct{}
	// isLossUnknown is set while [rollouts.noticeEarlierLoss] fails.
	isLossUnknown atomic.Bool
	// items has the items of the running rollouts of this replica. It is set when the controller starts.
	items  heldItems
	places places
	// written has what was done a moment ago, for example by [rollouts.throttled].
	written *cache.Expiring
}

// heldItems is the part of the work queue that a running rollout uses.
type heldItems interface {
	willowqueue.Leaver[reconcile.Request]
	willowqueue.FailureRecorder[reconcile.Request]
	willowqueue.Yielder[reconcile.Request]
}

// newQueue remembers the queue of the controller.
func (r *rollouts) newQueue(create willowqueue.NewQueueFunc[reconcile.Request]) willowqueue.NewQueueFunc[reconcile.Request] {
	return func(
		name string, limiter workqueue.TypedRateLimiter[reconcile.Request],
	) workqueue.TypedRateLimitingInterface[reconcile.Request] {
		queue := create(name, limiter)
		r.items = queue.(heldItems)
		r.places.mu.Lock()
		defer r.places.mu.Unlock()
		r.places.line = queue.(priorityqueue.PriorityQueue[reconcile.Request])
		r.places.tolerator = queue.(willowqueue.Tolerator[reconcile.Request])
		return queue
	}
}

// Reconcile runs one rollout. Willow has counted it under all limits before, and does so until the rollout is over.
func (r *rollouts) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	slot, replaced := &claim{began: time.Now()}, r.places.lastReplaced()
	object, oldFailure, err := r.begin(ctx, request, slot)
	if errors.Is(err, errTooEarly) || errors.Is(err, errRestored) || errors.Is(err, errRecordRefused) {
		r.items.Refund(request)
		return reconcile.Result{RequeueAfter: compareEvery}, nil
	}
	if errors.Is(err, errOvertakes) {
		// Without a failure or a delay, the item keeps its position, and competes for the slot that it frees.
		r.items.Refund(request)
		return reconcile.Result{RequeueAfter: time.Nanosecond}, nil
	}
	if err == nil && object != nil {
		err = r.watch(ctx, object, oldFailure, replaced)
	}
	if err != nil && ctx.Err() != nil && !isRefusal(err) {
		// The rollout goes on in Kubernetes. Another replica looks after it.
		r.items.Leave(request)
		return reconcile.Result{}, nil
	}
	r.items.RecordFailure(request, err)
	hasStarted := r.hasStarted(ctx, object, slot)
	if !hasStarted {
		r.items.Refund(request)
	}
	// A retry keeps its position, and so would each later version that replaces it.
	isSlow := !slot.sent.IsZero() && time.Since(slot.began) >= r.slowFailure
	if errors.Is(err, errDeadline) || err != nil && !hasStarted && isSlow {
		r.items.Yield(request)
	}
	if errors.Is(err, errNotRegained) {
		// After its delay, it competes anew.
		if item, hasIt := r.items.Item(request); hasIt {
			r.written.Delete(returnsKey(item.Item))
		}
		return reconcile.Result{RequeueAfter: compareEvery}, nil
	}
	if processRefusals.say(ctx, err) {
		return reconcile.Result{RequeueAfter: forbiddenPause}, nil
	}
	return reconcile.Result{}, err
}

// hasStarted reports whether a turn that has ended counts under rate limits. `begun` is the object as [rollouts.begin] has returned it.
func (r *rollouts) hasStarted(ctx context.Context, begun *unstructured.Unstructured, slot *claim) bool {
	if begun == nil || slot.sent.IsZero() || slot.isUnused {
		// If it runs, an earlier turn has started it.
		return slot.isInDoubt
	}
	if item, hasIt := r.items.Item(reconcile.Request{NamespacedName: client.ObjectKeyFromObject(begun)}); hasIt && item.LeaseToken != slot.token {
		// The lease of the start is lost, and counts. This one has only regained the slot.
		return false
	}
	object := r.kind.object()
	if r.places.hasUsed(begun) || r.objects.Get(ctx, client.ObjectKeyFromObject(begun), object) != nil || object.GetGeneration() < begun.GetGeneration() {
		return true
	}
	if r.hasLeftTurn(object, begun) {
		// If this fails, the turn is still open, and counts.
		if closed := object.DeepCopy(); r.withdraw(ctx, closed) {
			object = closed
		}
	}
	revision := own(begun, Revision)
	isOpen := openRevision(object) == revision && !hasCompleted(object)
	// Kubernetes may have removed the ReplicaSet again, and tools may have overwritten this annotation. So neither alone is proof.
	admitted, _ := strconv.Atoi(revision)
	newest := revisionNumber(object)
	isNumberUsed := admitted <= newest && withdrawnRevision(object) != revision
	return revision == "" || isOpen || isNumberUsed || r.mayHaveReplicaSet(ctx, begun, templateHash(begun))
}

// watch waits until the rollout of an object is done, or must not go on. Until a certain time, a failure may be that of the version
// before. It also ends if its item is gone, so that it can get another: if the slot is lost, or the queue was replaced once more since the
// time replaced.
func (r *rollouts) watch(ctx context.Context, released *unstructured.Unstructured, oldFailure, replaced time.Time) error {
	ticks := time.NewTicker(lookEvery)
	defer ticks.Stop()
	wasRunning := !r.kind.isStopped(released) || r.kind.isRunning(released)
	var lastRunning, lastUnseen time.Time
	var rollbacks rollbacks
	began, lastAsked := time.Now(), time.Now()
	admitted, key := admissionOf(released), client.ObjectKeyFromObject(released)
	item, _ := r.items.Item(reconcile.Request{NamespacedName: key})
	for hasWaited, isErrorOld := false, lacksReplicaSet(released); ; {
		object := r.kind.object()
		if err := r.objects.Get(ctx, key, object); err != nil {
			return client.IgnoreNotFound(err)
		}
		// A new object with the same name waits in the queue itself, and counts its generations from 1.
		if object.GetUID() != released.GetUID() || r.kind.isGone(object) || rollbacks.areTooMany(object) {
			return nil
		}
		if object.GetGeneration() < released.GetGeneration() && time.Since(lastAsked) >= compareEvery {
			released, lastAsked = r.afterRewind(ctx, released), time.Now()
		}
		// The cache may be older than our own change.
		if object.GetGeneration() >= released.GetGeneration() {
			if wasRunning && isQueued(object) && (!r.kind.isStopped(object) || r.kind.isPausedMidway(object)) {
				lastRunning = time.Now()
			}
			// After a pause, the status may not have the first pods yet.
			keepsSlot := time.Since(lastRunning) < oldStatus
			// If there is a newer version, it waits in the queue already.
			isInterrupted := r.kind.isStopped(object) && !keepsSlot || isHeld(r.kind, object) && withdrawnRevision(object) == ""
			isInDoubt := admitted.isInDoubt(object, r.doubtTime)
			if isInterrupted && !isInDoubt && time.Since(lastUnseen) >= compareEvery {
				if !r.runsUnseen(ctx, object) {
					return nil
				}
				wasRunning, lastUnseen = true, time.Now()
			}
			if isErrorOld && time.Now().Before(oldFailure) {
				// The error of the last turn would hide it if the version has another number or another error by now.
				isErrorOld = lacksReplicaSet(object) && isOutdated(r.askAgain(ctx, object))
			}
			if isRefusalOld(object) && time.Since(lastAsked) >= askEvery {
				// The turn may name the ReplicaSet of an earlier template. After a failure, [turns] tries again.
				_, lastAsked = r.askForName(ctx, object), time.Now()
			}
			if keepsRefusal(object) && time.Since(lastAsked) >= askEvery {
				_, lastAsked = r.askAgain(ctx, object), time.Now()
			}
			isDone, err := r.kind.Progress(object)
			hasFailed := err != nil && time.Now().After(oldFailure) && !isInDoubt
			if hasFailed && hasUnusedTurn(object) {
				r.withdraw(ctx, object)
				oldFailure = time.Now().Add(compareEvery)
			} else if hasFailed && withdrawnRevision(object) != "" && !hasWaited {
				// Kubernetes may be creating the ReplicaSet right now.
				oldFailure, hasWaited = time.Now().Add(r.doubtTime), true
			} else if isDone && !isInterrupted || hasFailed {
				r.report(object, err)
				return err
			}
		}
		item = r.followLease(ctx, object, item)
		if !r.places.lastReplaced().Equal(replaced) || r.places.hasLostSlot(key, began) {
			r.places.add(key, runningPriority)
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticks.C:
		}
	}
}

func (r *rollouts) report(object *unstructured.Unstructured, err error) {
	if err != nil {
		r.events.Eventf(object, nil, "Warning", "RolloutFailed", "Watch", "%s; it waits in line again", calls.Truncate(err.Error()))
		return
	}
	r.events.Eventf(object, nil, "Normal", "RolloutDone", "Watch", "the next one in the queue %s can begin", r.queue.Name())
}

// annotate sets the annotation that says why an object waits.
func (r *rollouts) annotate(ctx context.Context, object *unstructured.Unstructured, text string) error {
	if err := r.change(ctx, object, func(annotations map[string]string) { annotations[Waiting] = text }); err != nil {
		return fmt.Errorf("cannot say why %s waits: %w", object.GetName(), err)
	}
	return nil
}

// change changes the annotations of an object that has some. It fails if the object has changed meanwhile.
func (r *rollouts) change(ctx context.Context, object *unstructured.Unstructured, edit func(annotations map[string]string)) error {
	return changeWith(ctx, r.objects, object, edit)
}

func changeWith(ctx context.Context, objects client.Client, object *unstructured.Unstructured, edit func(map[string]string)) error {
	before := object.DeepCopy()
	annotations := maps.Clone(object.GetAnnotations())
	edit(annotations)
	object.SetAnnotations(annotations)
	if equality.Semantic.DeepEqual(before, object) {
		return nil
	}
	return objects.Patch(ctx, object, client.MergeFromWithOptions(before, client.MergeFromWithOptimisticLock{}))
}
