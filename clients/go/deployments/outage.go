package deployments

import (
	"context"
	"errors"
	"strings"

	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	// outagePrefix begins the reasons that a replica writes without Willow.
	outagePrefix = "no rollout can begin, because "
	unavailable  = outagePrefix + "Willow is unavailable; see the log of the controller"
	denied       = outagePrefix + "Willow denies the controller access; see the log of the controller"
	otherRestore = outagePrefix + "the controller has used another restore of Willow, which replaces this one; see the event WillowUnavailable"
	// waitsForTurn replaces a reason that no longer holds, until the reporter has a better one.
	waitsForTurn = "waits for its turn"
	// outageFailures is how many comparisons in a row must fail. An election in Willow is no outage.
	outageFailures = 2
)

// outage tells waiting objects that Willow does not answer. The reporter cannot, because a lock in Willow elects it.
type outage struct {
	failures int
	// told has what objects were told in this outage. Each is told once: if only this replica is cut off, the reporter corrects it.
	told map[client.ObjectKey]string
	// lastCounted is the object after which [outage.countSome] goes on.
	lastCounted string
	// isClean is set if no object names an outage. At the start, those of an earlier replica may.
	isClean bool
}

// note takes the result of a request to Willow.
func (o *outage) note(ctx context.Context, r *rollouts, failure error) {
	if failure == nil || lacksQueue(failure) {
		o.failures, o.told = 0, nil
		o.isClean = o.isClean || o.clean(ctx, r)
		return
	}
	if o.failures++; o.failures < outageFailures {
		return
	}
	if o.told == nil {
		o.told, o.isClean = map[client.ObjectKey]string{}, false
	}
	defer o.countSome(ctx, r)
	text, left := reasonOf(failure), mostReported
	for key, isRunning := range r.places.objects() {
		if isRunning || o.told[key] == text {
			continue
		}
		if left--; left < 0 {
			return
		}
		if err := o.tell(ctx, r, key, text, failure); err != nil && !processRefusals.say(ctx, err) {
			log.FromContext(ctx).V(1).Info(err.Error())
		}
	}
}

// countSome keeps the numbers of pods up to date in place of the reporter.
func (o *outage) countSome(ctx context.Context, r *rollouts) {
	for _, object := range r.nextHeld(ctx, r.places.objects(), &o.lastCounted) {
		processRefusals.say(ctx, r.count(ctx, object))
	}
}

// lacksQueue is true before the first rollout, and after a deletion.
func lacksQueue(err error) bool {
	return errors.Is(err, willow.ErrQueueNotFound) || errors.Is(err, willow.ErrQueueDeleting)
}

// reasonOf returns what waiting objects say about a failure.
func reasonOf(failure error) string {
	switch {
	case errors.Is(failure, willow.ErrUnauthenticated) || errors.Is(failure, willow.ErrForbidden):
		return denied
	case errors.Is(failure, willow.ErrClusterReplaced):
		return otherRestore
	case errors.Is(failure, errNameMayReturn):
		return outagePrefix + errNameMayReturn.Error()
	case errors.Is(failure, errNoIdentity):
		return outagePrefix + errNoIdentity.Error() + "; see the log of the controller"
	}
	return unavailable
}

func (o *outage) tell(ctx context.Context, r *rollouts, key client.ObjectKey, text string, failure error) error {
	object := r.kind.object()
	if err := r.objects.Get(ctx, key, object); err != nil || !isHeld(r.kind, object) {
		return client.IgnoreNotFound(err)
	}
	if object.GetAnnotations()[Waiting] != text {
		if err := r.annotate(ctx, object, text); err != nil {
			return err
		}
		r.events.Eventf(object, nil, "Warning", "WillowUnavailable", "Wait", "its turn cannot come: %.900s", failure.Error())
	}
	o.told[key] = text
	return nil
}

// clean replaces the reasons that name an outage, because the reporter reaches only the first objects in the queue. It reports
// whether none is left.
func (o *outage) clean(ctx context.Context, r *rollouts) bool {
	isClean := true
	for key := range r.places.objects() {
		object := r.kind.object()
		if r.objects.Get(ctx, key, object) == nil && strings.HasPrefix(object.GetAnnotations()[Waiting], outagePrefix) {
			isClean = r.annotate(ctx, object, waitsForTurn) == nil && isClean
		}
	}
	return isClean
}
