package deployments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
	willowqueue "github.com/willow-project/willow/clients/go/controller"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

const (
	// reportEvery is how often objects are told why they wait.
	reportEvery = 5 * time.Second
	// mostReported is how many objects are told why. With more in the queue, the others have to wait for long anyway.
	mostReported = 200
	// electionWait is how long a replica waits for its turn to report, before it tries again. Servers of all versions allow this.
	electionWait = 5 * time.Minute
)

// postponed is the reason of an item that is delayed without a failure.
const postponed = "is postponed, and is tried again later"

// reporter writes into each waiting object why it waits and until when, and looks after rollouts that were left alone. One replica does this for all.
type reporter struct {
	*rollouts
	turns  turns
	starts starts
	// round counts the reports.
	round int
	// lastOther is the object after which [reporter.reportOthers] goes on.
	lastOther string
}

// NeedLeaderElection is false, because a lock in Willow elects the replica.
func (r *reporter) NeedLeaderElection() bool { return false }

// Start reports until ctx ends.
func (r *reporter) Start(ctx context.Context) error {
	r.sayMissingGrants(ctx)
	lock, isSaid := r.reporterLock(r.keys), false
	for ctx.Err() == nil {
		err := r.reserveName(ctx)
		if err == nil {
			// If others report, this waits for its turn.
			err = r.servers.WithLock(ctx, lock, r.reportAll, willow.Wait(electionWait), willow.Lease(10*time.Second))
		}
		if errors.Is(err, willow.ErrLockHeld) {
			// Another replica does this.
			continue
		}
		if err != nil && ctx.Err() == nil {
			if !isSaid {
				log.FromContext(ctx).Error(err, "cannot say why objects wait, or look after rollouts whose replica has crashed")
			}
			isSaid = true
			wait.For(ctx.Done(), reportEvery)
		}
	}
	return nil
}

// reporterLock is held while any replica runs for the cluster and the kind that these keys name.
func (r *rollouts) reporterLock(keys willow.KV) willow.KV {
	lock := maps.Clone(keys)
	lock["controller"], lock["reports"] = r.queue.Name(), r.queue.Name()
	return lock
}

// reportAll has a loop for each job, because Kubernetes can delay a report for minutes, and a preemption leaves only seconds.
func (r *reporter) reportAll(ctx context.Context, _ *willow.Lock) error {
	var loops sync.WaitGroup
	loops.Go(func() { repeat(ctx, "cannot look after the rollouts of other replicas", r.turns.lookInTime) })
	loops.Go(func() { repeat(ctx, "cannot say why objects wait", r.report) })
	loops.Wait()
	return ctx.Err()
}

func repeat(ctx context.Context, failure string, round func(context.Context) error) {
	for ; ctx.Err() == nil; wait.For(ctx.Done(), reportEvery) {
		// There is no queue before the first rollout.
		if err := round(ctx); err != nil && !errors.Is(err, willow.ErrQueueNotFound) {
			log.FromContext(ctx).Error(err, failure)
		}
	}
}

func (r *reporter) report(ctx context.Context) error {
	waiting := willow.InStates(willow.ItemStateWaiting, willow.ItemStateDelayed)
	page, err := r.queue.Query(ctx, &willow.Search{Where: r.where(), Limit: mostReported}, waiting)
	if err != nil {
		return err
	}
	r.starts.ask(ctx, r.queue, page.Items, time.Now())
	for i, item := range page.Items {
		object, err := r.objectOf(ctx, item)
		if apierrors.IsNotFound(err) {
			// It was deleted while no controller ran.
			r.forget(ctx, keyOf(item))
		}
		if err == nil && r.needsNoTurn(object) {
			err = r.dismiss(ctx, item)
		}
		if err == nil && !r.kind.needsSlot(object) {
			// After a failure, the next round tries again.
			_ = r.correctPriority(ctx, item, object)
		}
		if err != nil || !isHeld(r.kind, object) {
			continue
		}
		if r.isCounted(i, len(page.Items)) {
			// Without this permission, the numbers in the status stay as they were.
			processRefusals.say(ctx, r.count(ctx, object))
		}
		explanation, err := r.queue.ExplainItem(ctx, item.ID)
		if err != nil || explanation.Item.State == willow.ItemStateInFlight {
			// It may have its turn already.
			continue
		}
		if item.State == willow.ItemStateDelayed && explanation.Item.Reason == "" {
			if whole, err := r.queue.GetItem(ctx, item.ID); err == nil {
				explanation.Item.Reason = willowqueue.ReasonOfYield(whole)
			}
		}
		withoutTolerated(explanation, r.allTolerations(object))
		line := r.restores.explain(explanation)
		if r.isRegaining() {
			line = strings.Replace(line, postponed, "is postponed, because "+errTooEarly.Error(), 1)
		}
		// An estimate can be older than the freeze, and does not know of rollouts without a slot.
		if !isFrozen(explanation) && !strings.Contains(line, errNotRegained.Error()) {
			line = r.starts.line(item.ID, line, time.Now())
		}
		if err := r.annotate(ctx, object, line); err != nil && !processRefusals.say(ctx, err) {
			log.FromContext(ctx).V(1).Info(err.Error())
		}
	}
	r.round++
	if len(page.Items) == mostReported {
		r.reportOthers(ctx, page.Items)
	}
	return nil
}

// reportOthers counts the pods of the next few objects that are further back in the queue, and says that they wait.
func (r *reporter) reportOthers(ctx context.Context, reported []willow.ItemInfo) {
	others := r.places.objects()
	for _, item := range reported {
		delete(others, keyOf(item))
	}
	for _, object := range r.nextHeld(ctx, others, &r.lastOther) {
		if object.GetAnnotations()[Waiting] == "" {
			processRefusals.say(ctx, r.annotate(ctx, object, waitsForTurn))
		}
		processRefusals.say(ctx, r.count(ctx, object))
	}
}

// nextHeld returns the next few waiting objects after the one named last, and advances that. It removes from `objects`.
func (r *rollouts) nextHeld(ctx context.Context, objects map[client.ObjectKey]bool, last *string) []*unstructured.Unstructured {
	maps.DeleteFunc(objects, func(key client.ObjectKey, isRunning bool) bool { return isRunning || key.String() <= *last })
	keys := slices.SortedFunc(maps.Keys(objects), func(a, b client.ObjectKey) int { return strings.Compare(a.String(), b.String()) })
	if *last = ""; len(keys) > mostCounted {
		keys = keys[:mostCounted]
		*last = keys[mostCounted-1].String()
	}
	var held []*unstructured.Unstructured
	for _, key := range keys {
		if object := r.kind.object(); r.objects.Get(ctx, key, object) == nil && isHeld(r.kind, object) {
			held = append(held, object)
		}
	}
	return held
}

// isFrozen reports whether a taint or a pause holds an item back.
func isFrozen(explanation *willow.ItemExplanation) bool {
	freezes := func(reason willow.Reason) bool { return len(reason.Taints) > 0 || reason.Reason == willow.ReasonPaused }
	return explanation.Channel != nil && slices.ContainsFunc(explanation.Channel.Reasons, freezes)
}

// isCounted reports whether the pods of an object are counted in this round.
func (r *reporter) isCounted(index, of int) bool {
	rounds := (of + mostCounted - 1) / mostCounted
	return index%rounds == r.round%rounds
}

// where selects the items of this controller.
func (r *rollouts) where() map[string]willow.Tests { return whereEqual(r.keys) }

func whereEqual(keys willow.KV) map[string]willow.Tests {
	where := map[string]willow.Tests{}
	for key, value := range keys {
		where[key] = willow.Tests{Eq: value}
	}
	return where
}

// objectOf returns the object of an item, from the cache.
func (r *rollouts) objectOf(ctx context.Context, item willow.ItemInfo) (*unstructured.Unstructured, error) {
	object := r.kind.object()
	return object, r.objects.Get(ctx, keyOf(item), object)
}

func keyOf(item willow.ItemInfo) client.ObjectKey {
	namespace, _ := item.KeyValues["namespace"].(string)
	name, _ := item.KeyValues["name"].(string)
	return client.ObjectKey{Namespace: namespace, Name: name}
}

// Explain says in one line why an item waits.
func Explain(explanation *willow.ItemExplanation) string {
	var parts []string
	if explanation.Channel != nil {
		for _, reason := range explanation.Channel.Reasons {
			if text := explainReason(reason, explanation.Item); text != "" {
				parts = append(parts, text)
			}
		}
	}
	if ahead := explanation.Ahead; ahead != nil && ahead.InQueue > 0 {
		parts = append(parts, fmt.Sprintf("%d before it", ahead.InQueue))
	}
	if len(parts) == 0 && strings.Contains(explanation.Item.Reason, errNotRegained.Error()) {
		// It is between two tries.
		return explainReason(willow.Reason{Reason: willow.ReasonNotDue}, explanation.Item)
	}
	if len(parts) == 0 {
		return "its turn comes next"
	}
	return strings.Join(parts, "; ")
}

func explainReason(reason willow.Reason, item willow.ItemInfo) string {
	switch reason.Reason {
	case willow.ReasonLimited:
		return reason.String()
	case willow.ReasonTainted:
		var taints []string
		for _, taint := range reason.Taints {
			taints = append(taints, taint.Key)
		}
		return "frozen by the taint " + strings.Join(taints, ", ")
	case willow.ReasonPaused:
		return "paused in Willow"
	case willow.ReasonInFlight:
		return "an earlier version is being rolled out"
	case willow.ReasonNotDue:
		if at := strings.Index(item.Reason, errNotRegained.Error()); at >= 0 {
			return "is postponed, because " + item.Reason[at:]
		}
		if item.Reason != "" {
			return "has failed, and is tried again later: " + strings.Join(strings.Fields(item.Reason), " ")
		}
		if item.Attempts > 0 {
			return "has failed, and is tried again later"
		}
		return postponed
	default:
		return ""
	}
}
