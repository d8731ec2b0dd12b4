package deployments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptrace"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

const (
	// writeTimeout outlasts the 34 seconds after which the API server gives up a write, and so any webhook.
	writeTimeout = 35 * time.Second
	// mostDoubts is how many starts without a clear response a turn has.
	mostDoubts = 3
)

// begin lets an object go, unless this has happened already. It returns nil if the object is deleted. Until oldFailure, a failure
// may be that of the version before.
func (r *rollouts) begin(
	ctx context.Context, request reconcile.Request, slot *claim,
) (object *unstructured.Unstructured, oldFailure time.Time, err error) {
	// failure ends the turn, unless a start that was in doubt turns out to have taken effect.
	var failure error
	for doubts, hasAsked := 0, false; ; {
		object, err := r.read(ctx, request.NamespacedName, doubts > 0)
		if err != nil || r.kind.isGone(object) {
			slot.isInDoubt = doubts > 0
			return nil, oldFailure, client.IgnoreNotFound(err)
		}
		item, hasIt := r.items.Item(request)
		if !isHeld(r.kind, object) {
			// It may have been reverted or paused since a try that the API server has refused as outdated.
			slot.isUnused = doubts == 0
			if hasIt && ctx.Err() == nil {
				err = r.adoptAs(ctx, object, item, slot.version)
			}
			// If Willow refuses, the lease is lost.
			if err != nil && !isRefusedByWillow(err) {
				wait.For(ctx.Done(), time.Second)
				continue
			}
			return object, oldFailure, nil
		}
		if !hasIt {
			return nil, oldFailure, fmt.Errorf("the turn of %s has ended already", request)
		}
		if doubts > 0 && waitingVersion(r.kind, object) != slot.version {
			// The start has taken effect, and the next version needs a turn of its own.
			return object, oldFailure, nil
		}
		if failure != nil {
			return nil, oldFailure, failure
		}
		if !hasAsked && doubts == 0 && r.isReverted(ctx, object) {
			hasAsked = !isOutdated(r.askAgain(ctx, object))
			wait.For(ctx.Done(), lookEvery)
			continue
		}
		if err = r.admit(ctx, object, item, slot); err != nil {
			err = fmt.Errorf("%w: %w", errNotAdmitted, err)
		} else {
			oldFailure = time.Now().Add(oldStatus)
			err = r.release(ctx, object, item, slot)
		}
		if err == nil {
			return object, oldFailure, nil
		}
		if !isRefusal(err) {
			doubts++
		}
		isFinal := isRefusal(err) && !isOutdated(err) || doubts >= mostDoubts || !isRefusal(err) && slot.isLate()
		if isFinal && !errors.Is(err, errNotAdmitted) {
			r.warnOfStart(object, err)
		}
		switch {
		case doubts == 0 && (isFinal || ctx.Err() != nil):
			return nil, oldFailure, err
		case isFinal:
			// A refusal says nothing about the requests before it.
			failure = err
			wait.For(ctx.Done(), r.doubtTime)
		default:
			// The object keeps its turn until a read shows the newer version, and whether it was let go.
			wait.For(ctx.Done(), lookEvery)
		}
	}
}

// admit fails unless an object may be let go now.
func (r *rollouts) admit(ctx context.Context, object client.Object, item willow.Delivered, slot *claim) error {
	if err := r.restores.admit(ctx, object); err != nil {
		return err
	}
	running, err := r.checkRoom(ctx, item.Item)
	if err != nil {
		return err
	}
	slot.version = waitingVersion(r.kind, object)
	if err := slot.renew(ctx, r.queue, item); err != nil {
		return err
	}
	return r.checkRoomAgain(ctx, item.Item, running)
}

// warnOfStart records an event, because whatever refuses the start of a rollout may refuse its annotation, too.
func (r *rollouts) warnOfStart(object client.Object, err error) {
	if apierrors.IsForbidden(err) && cureOf(err) != "" {
		// The log has the missing rule once. Events may be forbidden, too, which would add an error for each try.
		return
	}
	note := calls.Truncate(err.Error())
	if errors.Is(err, errPausedAgain) {
		note += "; " + pausedAgainCure
	}
	r.events.Eventf(object, nil, "Warning", "RolloutCannotBegin", "Release", "%s", note)
}

// read gets an object from the cache. If a change of it may have taken effect, it waits until the API server says so itself. One that
// has just restarted refuses everything for a moment, and the cache is behind then.
func (r *rollouts) read(ctx context.Context, key client.ObjectKey, isInDoubt bool) (*unstructured.Unstructured, error) {
	object := r.kind.object()
	if !isInDoubt {
		return object, r.objects.Get(ctx, key, object)
	}
	for ctx.Err() == nil {
		if err := r.live.Get(ctx, key, object); client.IgnoreNotFound(err) == nil {
			return object, err
		}
		wait.For(ctx.Done(), lookEvery)
	}
	return nil, ctx.Err()
}

// isRefusal reports whether the API server has certainly changed nothing.
func isRefusal(err error) bool {
	var status apierrors.APIStatus
	return errors.Is(err, errPausedAgain) || errors.Is(err, errStoppedAgain) || errors.Is(err, errTemplateChanges) || errors.Is(err, errNotAdmitted) ||
		!errors.Is(err, errRepeated) && errors.As(err, &status) && (status.Status().Code < http.StatusInternalServerError || byWebhook.MatchString(err.Error()))
}

// isOutdated reports whether a change has failed only because the object has a newer version.
func isOutdated(err error) bool {
	return apierrors.IsConflict(err) && !byWebhook.MatchString(err.Error())
}

// byWebhook matches the errors of admission webhooks. They can have any status, but always come before anything is stored.
var byWebhook = regexp.MustCompile(`failed calling webhook "|admission webhook "[^"]*" denied the request`)

// release lets an object go. It fails if the object has changed meanwhile, because a person may have paused it.
func (r *rollouts) release(ctx context.Context, object *unstructured.Unstructured, item willow.Delivered, slot *claim) error {
	// If the controller stops now, it must still know whether the object was let go.
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), slot.writeDeadline())
	defer cancel()
	if err := r.forgetCompletion(ctx, object); err != nil {
		return err
	}
	turn := map[string]string{Turn: turnOf(item), TurnFor: string(object.GetUID())}
	if revision := refusedRevision(object); revision != "" {
		turn[Revision], turn[turnTemplate], turn[turnAdmits] = revision, templateHash(object), admitting(object, revision)
		turn[turnGeneration] = strconv.FormatInt(object.GetGeneration(), 10)
		if revision == object.GetAnnotations()[revisionOf] {
			// The number is that of a deleted ReplicaSet, so it does not show when this template gets one.
			turn[turnTemplate] = ""
		}
	}
	if err := letGo(ctx, r.objects, r.kind, object, turn); err != nil {
		return err
	}
	r.events.Eventf(object, nil, "Normal", "RolloutBegins", "Release", "its turn in the queue %s has come", r.queue.Name())
	return nil
}

// adopt lets a running rollout name its lease, if it has a new one.
func (r *rollouts) adopt(ctx context.Context, object *unstructured.Unstructured, item willow.Delivered) error {
	return r.adoptAs(ctx, object, item, "")
}

// adoptAs is [rollouts.adopt] for a lease that may have started this [waitingVersion].
func (r *rollouts) adoptAs(ctx context.Context, object *unstructured.Unstructured, item willow.Delivered, version string) error {
	if !r.kind.needsSlot(object) || tokenOf(object, item.Item) == item.LeaseToken {
		return nil
	}
	// This comes first, so that a replica which has lost its lease does not replace the token of another one.
	if err := (&claim{began: time.Now(), version: version}).renew(ctx, r.queue, item); err != nil {
		return err
	}
	r.nameLease(ctx, object, item)
	return nil
}

// afterRewind returns the current object if a restore of etcd has lowered its generation, and otherwise the released one.
func (r *rollouts) afterRewind(ctx context.Context, released *unstructured.Unstructured) *unstructured.Unstructured {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	current := r.kind.object()
	if r.live.Get(ctx, client.ObjectKeyFromObject(released), current) != nil || current.GetUID() != released.GetUID() ||
		current.GetGeneration() >= released.GetGeneration() {
		return released
	}
	return current
}

// followLease adopts the next lease of a watched rollout. After an expiry or a preemption, the work queue gives that to the same worker.
func (r *rollouts) followLease(ctx context.Context, object *unstructured.Unstructured, known willow.Delivered) willow.Delivered {
	item, hasIt := r.items.Item(reconcile.Request{NamespacedName: client.ObjectKeyFromObject(object)})
	if !hasIt || item.LeaseToken == known.LeaseToken {
		return known
	}
	if err := r.adopt(ctx, object, item); err != nil && !isRefusedByWillow(err) {
		return known
	}
	return item
}

// letGo ends the pause of an object if the queue has paused it, removes what the queue has written into it, and adds annotations.
func letGo(ctx context.Context, objects client.Client, kind Kind, object *unstructured.Unstructured, add map[string]string) error {
	before := object.DeepCopy()
	if isMarked(object) || isStoppedByQueue(kind, object) {
		if err := kind.resume(object); err != nil {
			return err
		}
	}
	annotations := maps.Clone(object.GetAnnotations())
	delete(annotations, Held)
	delete(annotations, Waiting)
	if add[TurnFor] != "" {
		takeOver(object, annotations)
	}
	// The binding of an earlier revision stays, because the policy recognizes the running version by it.
	if strings.HasPrefix(annotations[usedBy], add[Revision]+"/") {
		delete(annotations, usedBy)
	}
	maps.Copy(annotations, add)
	object.SetAnnotations(annotations)
	patch := client.MergeFromWithOptions(before, client.MergeFromWithOptimisticLock{})
	isRetry := add[Revision] != "" && strings.HasPrefix(own(before, Revision), withdrawn)
	if isMarked(before) || isStoppedByQueue(kind, before) || isRetry {
		// If admission undid or extended the change, the object would look like a new version, and get one turn after the other.
		result := object.DeepCopy()
		if err := objects.Patch(ctx, result, patch, client.DryRunAll); err != nil {
			return err
		}
		if isMarked(result) {
			return errPausedAgain
		}
		if isStoppedByQueue(kind, before) && kind.isStopped(result) {
			return errStoppedAgain
		}
		if isRetry && templateHash(result) != templateHash(before) {
			return errTemplateChanges
		}
	}
	var sent atomic.Int32
	err := objects.Patch(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent.Add(1) }}), object, patch)
	if err != nil && sent.Load() > 1 {
		return fmt.Errorf("%w, %w", err, errRepeated)
	}
	return err
}

// errTemplateChanges says that no turn can be for the current version. The withdrawal of the last turn has applied an idempotent webhook.
var errTemplateChanges = errors.New("a mutating webhook changes the pod template at each write, so each turn makes a new version; " +
	"let the webhook skip updates that keep the template, or remove the annotation " + Queue)

// errStoppedAgain says that a start would be stored without an effect.
var errStoppedAgain = errors.New("a mutating webhook stops it again at its start; let the webhook skip updates, or remove the annotation " + Queue)

// errRepeated says that client-go has retried a request by itself. It returns only the last response.
var errRepeated = errors.New("after an earlier try with an unknown result")
