package deployments

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
)

// RestoredTaint is the key of the taint that freezes the rollouts of a cluster after Willow was restored from a backup, or has lost its data.
const RestoredTaint = "willow-restored"

// recordName is the ConfigMap that has, for each queue and cluster, the origin of the data that Willow had last.
const recordName = "willow-rollouts"

// refusalGrace is how long a refusal of the record may come from an API server that has just restarted.
const refusalGrace = 5 * time.Second

// recordLife is how long a replica trusts that nobody has deleted the record.
const recordLife = 20 * time.Second

// notInKey matches what the key of a ConfigMap cannot have.
var notInKey = regexp.MustCompile(`[^-_.a-zA-Z0-9]`)

// errRestored says that an object has its turn, but perhaps only because a restore has lost its freeze.
var errRestored = errors.New("a restore of Willow may have lost freezes")

// errRecordRefused says that rollouts wait for the record, for [refusalGrace].
var errRecordRefused = errors.New("the API server refuses the ConfigMap " + recordName)

// errRecordChanged says that the record must be read again.
var errRecordChanged = fmt.Errorf("%w, which has changed meanwhile", errRecordRefused)

// errNotAdmitted says that an object was not let go, so its item must return to the queue.
var errNotAdmitted = errors.New("the rollout may not begin yet")

// restores freezes all rollouts when Willow comes back with older data or none, until an operator has checked the freezes.
//
//	the origin of Willow's data differs from the record ─► taint the queue ─► update the record
//
// The record is in Kubernetes, so it survives both a restore of Willow and a restart of the controller. Because of this order, a replica
// that finds the record up to date also finds the taint, unless an operator has removed it.
type restores struct {
	*rollouts
	cluster, namespace string

	// addsTaints is set if Willow can add and remove single taints. Both came in the release that names its cluster in the overview.
	addsTaints atomic.Bool
	// hasChecked is set once [restores.check] has come to a result.
	hasChecked atomic.Bool

	mu sync.Mutex
	// known is the origin that this replica has last compared with the record.
	known origin
	// isStored is whether the record is known to have it. Until then, the record is read again every [compareEvery].
	isStored bool
	// hasRead is whether this replica has ever compared with the record.
	hasRead bool
	// compared is when a check has last come to a result.
	compared time.Time
	// complained is when the log has last said that the record cannot be written.
	complained time.Time
	// frozen is the origin for which this replica has last tainted the queue.
	frozen origin
	// refusedSince is when the API server began to refuse the record. It is zero after any other response.
	refusedSince time.Time
	// noticed is when this replica has first seen the freeze of the origin noticedOf.
	noticed   time.Time
	noticedOf origin
}

// admit fails unless the turn of an object counts. Willow may have granted it before any replica has noticed a restore.
func (r *restores) admit(ctx context.Context, object client.Object) error {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	if err := r.check(ctx); err != nil {
		return err
	}
	reply, err := r.queue.Taints(ctx)
	if err != nil {
		return err
	}
	if r.noteFreeze(reply.QueryTaints) && r.isFrozen(reply.QueryTaints, r.allTolerations(object)) {
		return errRestored
	}
	return nil
}

// noteFreeze reports whether the queue has the taint of a restore.
func (r *restores) noteFreeze(taints []willow.QueryTaints) bool {
	if !r.isFrozen(taints, nil) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.noticedOf != r.known {
		r.noticed, r.noticedOf = time.Now(), r.known
	}
	return true
}

// hasRecord reports whether this replica can use the record.
func (r *restores) hasRecord() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.isStored
}

// isRecent reports whether running rollouts may still be taking their slots after a restore.
func (r *restores) isRecent() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.noticed) < regainTime
}

// isFrozen reports whether the taint of a restore holds back the rollouts with these tolerations.
func (r *restores) isFrozen(taints []willow.QueryTaints, tolerations []willow.Toleration) bool {
	return slices.ContainsFunc(r.ownTaints(taints), func(taint willow.Taint) bool { return !tolerates(tolerations, taint) })
}

func (r *restores) isFreezeOfOthers(set willow.QueryTaints) bool {
	isOfRestore := func(taint willow.Taint) bool { return taint.Key == RestoredTaint }
	return set.Query != nil && set.Query.Where["cluster"].Eq != r.cluster && slices.ContainsFunc(set.Taints, isOfRestore)
}

// ownTaints returns the taints of a restore on this cluster.
func (r *restores) ownTaints(taints []willow.QueryTaints) []willow.Taint {
	var own []willow.Taint
	for _, set := range taints {
		if set.Query != nil && set.Query.Where["cluster"].Eq == r.cluster {
			own = append(own, set.Taints...)
		}
	}
	return slices.DeleteFunc(own, func(taint willow.Taint) bool { return taint.Key != RestoredTaint })
}

// check taints the queue if Willow was restored since the last check of any replica.
func (r *restores) check(ctx context.Context) error {
	found, err := r.readState(ctx)
	if err != nil {
		return err
	}
	current := found.origin
	// The work queue may not have looked yet.
	if found.queue != nil && r.places.isOtherQueue(found.instance()) && !r.isRegaining() {
		r.places.regain()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known.covers(current) && (r.isStored || time.Since(r.compared) < compareEvery) {
		return nil
	}
	record, err := r.load(ctx)
	if err != nil && !errors.Is(err, errRecordRefused) {
		return err
	}
	stored := originIn(record, r.key())
	isNew, unknown := r.isNew(ctx, found, record)
	if unknown != nil {
		return unknown
	}
	if isNew && (r.known != current || r.frozen != current) {
		if err := r.freeze(ctx, found.asOf); err != nil {
			return err
		}
		r.frozen, r.noticed, r.noticedOf = current, time.Now(), current
	}
	r.known, r.isStored, r.hasRead = current, stored.covers(current), r.hasRead || record != nil
	if record != nil && !r.isStored {
		// After a failure, a later check tries again. Meanwhile, the taint is in place.
		err := r.store(ctx, record, current.fields(r.key()))
		if isOutdated(err) || apierrors.IsAlreadyExists(err) {
			// The other writer may have stored another key.
			r.compared = time.Time{}
			return errRecordChanged
		}
		if r.isStored = err == nil; err != nil && !processRefusals.say(ctx, err) && time.Since(r.complained) >= time.Minute {
			r.complained = time.Now()
			log.FromContext(ctx).Error(err, "cannot write the ConfigMap "+recordName+", so a loss of Willow's data is noticed only while the controller runs")
		}
	}
	if err == nil {
		r.compared = time.Now()
		r.hasChecked.Store(true)
	}
	return err
}

// isNew reports whether Willow may have other data than when a replica last looked. The record is nil if it cannot be read.
func (r *restores) isNew(ctx context.Context, found state, record *unstructured.Unstructured) (bool, error) {
	stored := originIn(record, r.key())
	switch {
	case stored != origin{}:
		// If it has what this replica knows, another one may have dealt with the change since.
		return found.replaces(stored) || !r.isStored && found.replaces(r.known), nil
	case found.replaces(r.known):
		return true, nil
	case found.restore == notRestored && !r.hasChecked.Load() && found.queue != nil:
		// Another cluster may have recreated the queue of an empty Willow, and so removed the only other sign.
		reply, err := r.queue.Taints(ctx)
		if err != nil || !slices.ContainsFunc(reply.QueryTaints, r.isFreezeOfOthers) {
			return false, err
		}
		return r.isRecordLost(ctx)
	case found.restore == notRestored || r.hasRead:
		return false, nil
	case record != nil:
		return r.isRecordLost(ctx)
	}
	// This replica has started while Willow was down.
	return r.known == origin{} && !r.added.IsZero() && found.restoredAt.After(r.added), nil
}

// isRecordLost tells a record that was lost, perhaps together with Willow, from a first installation.
func (r *restores) isRecordLost(ctx context.Context) (bool, error) {
	hadTurns, unknown := r.hasHadTurns(ctx, compareEvery/2)
	if !hadTurns && (unknown == nil || time.Since(r.added) < roundTimeout) {
		return false, unknown
	}
	// A faster replica writes the record before it gives a turn.
	record, err := r.fetchIfPossible(ctx)
	if err == nil && originIn(record, r.key()) != (origin{}) {
		err = errRecordChanged
	}
	return true, err
}

// hasUsedWillow reports whether an object was in a queue before. `kubectl replace` keeps only the condition. A replica writes some reasons
// before it has reached Willow.
func hasUsedWillow(object unstructured.Unstructured) bool {
	reason := own(&object, Waiting)
	return own(&object, Turn) != "" || reason != "" && reason != waitsForTurn && !strings.HasPrefix(reason, outagePrefix) ||
		isQueued(&object) && conditionOf(&object, rolledOut) != nil
}

// hasHadTurns reports whether [hasUsedWillow] is true of an object of any kind. It fails if it finds none, and cannot list a kind.
func (r *restores) hasHadTurns(ctx context.Context, patience time.Duration) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var failures []error
	for _, kind := range r.kinds() {
		objects, err := kind.cached(ctx)
		if slices.ContainsFunc(objects, hasUsedWillow) {
			return true, nil
		}
		failures = append(failures, err)
	}
	return false, errors.Join(failures...)
}

func (r *restores) key() string { return notInKey.ReplaceAllString(r.queue.Name()+"."+r.cluster, "_") }

// keepRecord stores the record again if it was deleted. Otherwise, a restore while no controller runs would go unnoticed.
func (r *restores) keepRecord(ctx context.Context) error {
	r.mu.Lock()
	known, isDue := r.known, r.isStored && time.Since(r.compared) >= recordLife
	if isDue {
		r.compared = time.Now()
	}
	r.mu.Unlock()
	if !isDue {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	record, err := r.fetch(ctx)
	if client.IgnoreNotFound(err) != nil {
		return err
	}
	if originIn(record, r.key()) != (origin{}) {
		return nil
	}
	return r.store(ctx, record, known.fields(r.key()))
}

// fetch reads the record. After a failure, it has only its name.
func (r *restores) fetch(ctx context.Context) (*unstructured.Unstructured, error) {
	// The scheme of the manager need not have the type of a ConfigMap.
	record := &unstructured.Unstructured{}
	record.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("ConfigMap"))
	record.SetNamespace(r.namespace)
	record.SetName(recordName)
	return record, r.live.Get(ctx, client.ObjectKeyFromObject(record), record)
}

// fetchIfPossible returns an empty record if there is none, or the API server refuses it.
func (r *restores) fetchIfPossible(ctx context.Context) (*unstructured.Unstructured, error) {
	record, err := r.fetch(ctx)
	if isRefusal(err) && !apierrors.IsTooManyRequests(err) || meta.IsNoMatchError(err) {
		return record, nil
	}
	return record, err
}

// load returns the record, which is empty if it does not exist yet. Without ConfigMaps or the permission, it returns nil: a replica
// then still notices the restores that happen while it runs.
func (r *restores) load(ctx context.Context) (*unstructured.Unstructured, error) {
	record, err := r.fetch(ctx)
	if !meta.IsNoMatchError(err) && !processRefusals.say(ctx, err) {
		if ctx.Err() == nil {
			r.refusedSince = time.Time{}
		}
		if client.IgnoreNotFound(err) != nil {
			return nil, fmt.Errorf("cannot read the ConfigMap %s/%s: %w", r.namespace, recordName, err)
		}
		return record, nil
	}
	if r.refusedSince.IsZero() {
		r.refusedSince = time.Now()
		if meta.IsNoMatchError(err) {
			log.FromContext(ctx).Error(err, "without ConfigMaps, a restore of Willow is noticed only while the controller runs")
		}
	}
	if time.Since(r.refusedSince) < refusalGrace {
		return nil, errRecordRefused
	}
	return nil, nil
}

// store fails if another replica has changed the record meanwhile.
func (r *restores) store(ctx context.Context, record *unstructured.Unstructured, fields map[string]string) error {
	for key, value := range fields {
		if err := unstructured.SetNestedField(record.Object, value, "data", key); err != nil {
			return err
		}
	}
	if record.GetResourceVersion() == "" {
		return r.objects.Create(ctx, record)
	}
	return r.objects.Update(ctx, record)
}

func (r *restores) freeze(ctx context.Context, asOf string) error {
	// The freezes that an earlier restore has lost are still missing while its taint is there. No time is the earliest of all.
	reply, err := r.queue.Taints(ctx)
	if err != nil {
		return fmt.Errorf("cannot freeze the rollouts after a restore of Willow: %w", err)
	}
	for _, earlier := range r.ownTaints(reply.QueryTaints) {
		asOf = min(asOf, earlier.Value)
	}
	taint := willow.Taint{Key: RestoredTaint, Value: asOf, Effect: willow.TaintEffectNoSchedule}
	request := willow.TaintChannelsRequest{Query: willow.Query(r.query()), Taints: []willow.Taint{taint}, KeepOthers: r.addsTaints.Load()}
	if _, err := r.queue.Taint(ctx, request); err != nil {
		return fmt.Errorf("cannot freeze the rollouts after a restore of Willow: %w", err)
	}
	log.FromContext(ctx).Error(errRestored, "all rollouts are "+r.reason(taint))
	return nil
}

// query selects all rollouts of this cluster. It is an unusual one, because earlier releases of Willow replace all taints of a query.
func (r *restores) query() string {
	return "cluster = " + strconv.Quote(r.cluster) + " and kind exists"
}

// reason says why the taint is there, and how to remove it.
func (r *restores) reason(taint willow.Taint) string {
	cause := "Willow has other data than before; check its rules and freezes"
	if taint.Value != "" {
		cause = "Willow was restored as of " + taint.Value + "; repeat all later freezes"
	}
	removal := "--none"
	if r.addsTaints.Load() {
		removal = "--remove " + RestoredTaint
	}
	return fmt.Sprintf("frozen, because %s, then run: willow queue taint %s --query '%s' %s", cause, r.queue.Name(), r.query(), removal)
}

// explain is [Explain], but names the cure if a restore holds an item back.
func (r *restores) explain(explanation *willow.ItemExplanation) string {
	if explanation.Channel != nil {
		for _, reason := range explanation.Channel.Reasons {
			if at := slices.IndexFunc(reason.Taints, func(taint willow.Taint) bool { return taint.Key == RestoredTaint }); at >= 0 {
				return r.reason(reason.Taints[at])
			}
		}
	}
	return Explain(explanation)
}
