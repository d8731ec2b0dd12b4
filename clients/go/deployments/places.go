package deployments

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/priorityqueue"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
	willowqueue "github.com/willow-project/willow/clients/go/controller"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

const (
	// compareEvery is how often a replica looks whether Willow still has what waits in Kubernetes.
	compareEvery = 5 * time.Second
	// roundTimeout bounds a comparison, so that an outage that begins during it is noticed.
	roundTimeout = time.Minute
	// regainTime is how long nothing begins in a new queue. Within it, each start from the old one takes effect or fails, and the running
	// rollouts of all replicas, kinds and clusters take their slots again.
	regainTime = claimLife + compareEvery
	// refusedAfter is enough rounds for another replica to take over an object, and add its item.
	refusedAfter = 6
	// runningPriority lets a rollout that runs already go before all others, also before repairs.
	runningPriority = 2 * repairPriority
)

// places has what a replica needs to get back what people remove in Willow: Kubernetes alone says what waits and what runs.
//
//   - The item of a waiting object is gone: the object is enqueued again.
//   - The whole queue is gone: running rollouts get new items first, and nothing else begins for [regainTime].
type places struct {
	mu sync.Mutex
	// line is the work queue of the controller, once this has started. It passes on only the objects of this replica.
	line interface {
		AddWithOpts(options priorityqueue.AddOpts, requests ...reconcile.Request)
	}
	// tolerator is the same queue.
	tolerator willowqueue.Tolerator[reconcile.Request]
	// active has the objects that wait (false) or run (true), so that the controller need not look at all the others.
	active map[client.ObjectKey]bool
	// regaining has the running objects that tolerate every taint.
	regaining map[client.ObjectKey]bool
	// recovered has the running objects whose end was seen: a missed deadline, a false completion, or one before a restore of etcd.
	recovered map[client.ObjectKey]bool
	// used has the last [Turn] of each object that was seen to have its ReplicaSet.
	used map[client.ObjectKey]usedTurn
	// unplaced has the running objects that have yet to regain their slots.
	unplaced     map[client.ObjectKey]bool
	unplacedAsOf time.Time
	// replaced is when this replica has last found a new queue in Willow.
	replaced time.Time
	// instance is the last known [state.instance].
	instance *string
}

// noteAll sees all events, and lets all pass.
func (p *places) noteAll(kind Kind) predicate.Predicate {
	note := func(object client.Object, exists, hadEnded bool) bool {
		typed, isUnstructured := object.(*unstructured.Unstructured)
		isRunning := isUnstructured && kind.needsSlot(typed)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.active == nil {
			p.active, p.regaining, p.recovered = map[client.ObjectKey]bool{}, map[client.ObjectKey]bool{}, map[client.ObjectKey]bool{}
		}
		key, tolerations := client.ObjectKeyFromObject(object), []willow.Toleration(nil)
		p.noteUse(key, typed, exists && isUnstructured)
		if exists && !kind.isGone(object) && (isRunning || isHeld(kind, object)) {
			p.active[key], tolerations = isRunning, tolerationsOf(object)
		} else {
			delete(p.active, key)
		}
		if !p.active[key] {
			delete(p.regaining, key)
			delete(p.recovered, key)
		} else if hadEnded && !hasMissedDeadline(object) {
			p.recovered[key] = true
		}
		if p.tolerator != nil && !p.regaining[key] {
			p.tolerator.Tolerate(reconcile.Request{NamespacedName: key}, tolerations...)
		}
		return true
	}
	return predicate.Funcs{
		CreateFunc: func(e event.CreateEvent) bool { return note(e.Object, true, false) },
		UpdateFunc: func(e event.UpdateEvent) bool {
			hadEnded := hasMissedDeadline(e.ObjectOld) || isRewound(kind, e.ObjectOld, e.ObjectNew) || wasTakenForComplete(e.ObjectOld, e.ObjectNew)
			return note(e.ObjectNew, true, hadEnded)
		},
		DeleteFunc: func(e event.DeleteEvent) bool { return note(e.Object, false, false) },
	}
}

// noteUse needs the lock.
func (p *places) noteUse(key client.ObjectKey, object *unstructured.Unstructured, exists bool) {
	if p.used == nil {
		p.used = map[client.ObjectKey]usedTurn{}
	}
	if !exists {
		delete(p.used, key)
	} else if showsUse(object) {
		seen := turnIn(object)
		if known := p.used[key]; known.turn != seen.turn || known.revision < seen.revision {
			p.used[key] = seen
		}
	}
}

// hasUsed reports whether the turn that this object names was seen to start a rollout.
func (p *places) hasUsed(object client.Object) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	seen, isKnown := p.used[client.ObjectKeyFromObject(object)]
	given := turnIn(object)
	return isKnown && seen.turn == given.turn && seen.revision >= given.revision
}

// isRewound reports whether an object that runs again may come from a restore of etcd.
func isRewound(kind Kind, before, after client.Object) bool {
	old, isUnstructured := before.(*unstructured.Unstructured)
	if !isUnstructured || before.GetUID() != after.GetUID() || after.GetGeneration() > before.GetGeneration() {
		return false
	}
	wasDone, _ := kind.Progress(old)
	return wasDone || after.GetGeneration() < before.GetGeneration()
}

// add puts an object in the queue.
func (p *places) add(key client.ObjectKey, priority int) {
	p.mu.Lock()
	line := p.line
	p.mu.Unlock()
	if line != nil {
		line.AddWithOpts(priorityqueue.AddOpts{Priority: &priority}, reconcile.Request{NamespacedName: key})
	}
}

// tolerateAll lets a running rollout take its slot during any freeze, for as long as it runs.
func (p *places) tolerateAll(key client.ObjectKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tolerator != nil && p.active[key] {
		p.regaining[key] = true
		p.tolerator.Tolerate(reconcile.Request{NamespacedName: key}, willow.Toleration{Operator: willow.TolerationOperatorExists})
	}
}

// objects returns those that wait (false) or run (true).
func (p *places) objects() map[client.ObjectKey]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.active)
}

func (p *places) hasRecovered(key client.ObjectKey) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.recovered[key]
}

// withoutSlots returns a copy of unplaced.
func (p *places) withoutSlots() map[client.ObjectKey]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.unplaced)
}

// setWithoutSlots notes the result of a comparison that began at this time.
func (p *places) setWithoutSlots(objects map[client.ObjectKey]bool, asOf time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unplaced, p.unplacedAsOf = objects, asOf
}

// hasLostSlot reports whether an object was found without its slot after this time.
func (p *places) hasLostSlot(key client.ObjectKey, after time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unplaced[key] && p.unplacedAsOf.After(after)
}

// lastReplaced returns when this replica has last found a new queue.
func (p *places) lastReplaced() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.replaced
}

func (p *places) noteReplaced() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.replaced = time.Now()
}

// isOtherQueue is true once for each new instance.
func (p *places) isOtherQueue(instance string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.instance
	p.instance = &instance
	return last != nil && *last != instance
}

// regain gets new items for all running rollouts, because Willow has a new queue.
func (p *places) regain() {
	p.noteReplaced()
	for key, isRunning := range p.objects() {
		if isRunning {
			p.add(key, runningPriority)
		}
	}
}

// notAccepted is the reason of an object that has had no item for [refusedAfter] rounds.
const notAccepted = "is not queued, because Willow does not keep its item; see the log of the controller"

// errTooEarly says that an object has its turn, but a running rollout may have the right to its slot.
var errTooEarly = errors.New("the queue is new or restored, and running rollouts take their slots first")

// keeper compares Kubernetes and Willow. Each replica does this, because each adds only its own objects.
type keeper struct {
	*rollouts
	// missed counts for how many rounds objects have had no item. In the first, it may have been on its way.
	missed map[client.ObjectKey]int
	// announced has the sessions of [keeper.announce].
	announced map[client.ObjectKey]willow.SessionID
	// lastCounted is for [rollouts.nextHeld].
	lastCounted string
	outage      outage
	// state is the last result of [rollouts.stateOfQueue], since stateSince. storedState is what the record is known to have.
	state, storedState string
	stateSince         time.Time
}

// NeedLeaderElection is false.
func (k *keeper) NeedLeaderElection() bool { return false }

// Start compares until ctx ends.
func (k *keeper) Start(ctx context.Context) error {
	defer allKinds.Delete(k.rollouts)
	go k.surveyUntilDone(ctx)
	for ctx.Err() == nil {
		if err := k.look(ctx); err != nil {
			k.sayNameTaken(ctx)
			return err
		}
		wait.For(ctx.Done(), compareEvery)
	}
	return nil
}

// look does one round. The work queue logs it if Willow cannot be reached, or has no queue. It fails only with [errNameTaken].
func (k *keeper) look(ctx context.Context) error {
	short, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	taints, err := k.queue.Taints(short)
	hasQueue := err == nil
	if hasQueue || lacksQueue(err) {
		// Without its name, no replica takes items.
		err = k.reserveName(ctx)
	}
	if errors.Is(err, errNameTaken) {
		return err
	}
	if k.outage.note(ctx, k.rollouts, err); !hasQueue {
		k.missed = nil
		return nil
	}
	round, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	if err == nil {
		err = errors.Join(k.restores.check(round), k.restores.keepRecord(round), k.noteSettled(round), k.compare(round))
	}
	if err = errors.Join(err, k.regainSlots(round, taints.QueryTaints)); err != nil {
		log.FromContext(ctx).V(1).Info("cannot compare Willow with Kubernetes", "error", err.Error())
	}
	return nil
}

// compare puts the waiting objects in the queue again that have had no item twice in a row.
func (k *keeper) compare(ctx context.Context) error {
	missing, missed := k.places.objects(), k.missed
	k.missed = nil
	maps.DeleteFunc(missing, func(_ client.ObjectKey, isRunning bool) bool { return isRunning })
	if len(missing) == 0 {
		return nil
	}
	alive := willow.InStates(willow.ItemStateWaiting, willow.ItemStateDelayed, willow.ItemStateInFlight)
	for item, err := range k.queue.Items(ctx, &willow.Search{Where: k.where(), Limit: mostSettled}, alive) {
		if err != nil {
			return err
		}
		delete(missing, keyOf(item))
	}
	var failures []error
	k.missed = map[client.ObjectKey]int{}
	for key := range missing {
		if k.missed[key] = missed[key] + 1; k.missed[key] > 1 {
			failures = append(failures, k.lineUpAgain(ctx, key))
		}
	}
	// The reporter counts the pods only of objects with an item.
	maps.DeleteFunc(missing, func(key client.ObjectKey, _ bool) bool { return k.missed[key] < 2 })
	for _, object := range k.nextHeld(ctx, missing, &k.lastCounted) {
		processRefusals.say(ctx, k.count(ctx, object))
	}
	for key, rounds := range missed {
		if object := k.kind.object(); rounds >= refusedAfter && k.missed[key] == 0 && k.objects.Get(ctx, key, object) == nil &&
			object.GetAnnotations()[Waiting] == notAccepted {
			// The reporter reaches only the first objects in the queue.
			failures = append(failures, k.annotate(ctx, object, waitsForTurn))
		}
	}
	return errors.Join(failures...)
}

// lineUpAgain adds an object if it still waits. The reason that it shows is that of the item that is gone.
func (k *keeper) lineUpAgain(ctx context.Context, key client.ObjectKey) error {
	object := k.kind.object()
	if err := k.objects.Get(ctx, key, object); err != nil || !isHeld(k.kind, object) {
		return client.IgnoreNotFound(err)
	}
	k.places.add(key, priorityOf(k.kind, object))
	return k.change(ctx, object, func(annotations map[string]string) {
		if k.missed[key] >= refusedAfter {
			annotations[Waiting] = notAccepted
		} else if annotations[Waiting] != "" && annotations[Waiting] != notAccepted {
			// Without the annotation, the policy would admit the version at zero replicas.
			annotations[Waiting] = waitsForTurn
		}
	})
}
