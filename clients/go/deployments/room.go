package deployments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// A rollout that waits to regain its slot runs all the same, so a start must leave room for it under each concurrency limit. Its priority
// does not ensure this: a pause, a drain or a rate limit can hold its item back, and an object with tolerations has a request of its own.

// errNotRegained says that an object has its turn, but must leave its slot to a running rollout.
var errNotRegained = errors.New("a running rollout has to regain its slot first")

// allKinds has each [*rollouts] from [Add] until its manager stops. The kinds share their limits, but are added one by one.
var allKinds sync.Map

// kinds returns the controllers of this process with the same queue and cluster, this one included.
func (r *rollouts) kinds() []*rollouts {
	kinds := []*rollouts{r}
	allKinds.Range(func(key, _ any) bool {
		other := key.(*rollouts)
		if other != r && other.servers == r.servers && other.queue.Name() == r.queue.Name() && other.restores.cluster == r.restores.cluster {
			kinds = append(kinds, other)
		}
		return true
	})
	return kinds
}

// checkRoom fails if a start, which has this item, would exceed a limit together with the rollouts that run without a slot, or
// with the starts that are before it. It returns those rollouts.
func (r *rollouts) checkRoom(ctx context.Context, item willow.ID) ([]willow.ItemInfo, error) {
	for _, kind := range r.kinds() {
		// A kind that cannot list its objects must not stop the others for ever.
		isReady := kind.isSurveyed(ctx, compareEvery) && !kind.isLossUnknown.Load()
		if !isReady && time.Since(kind.added) < roundTimeout || kind.isRegaining() {
			return nil, errTooEarly
		}
	}
	running, err := r.runningWithoutSlots(ctx)
	if err != nil {
		return nil, err
	}
	start, err := r.queue.GetItem(ctx, item)
	if err != nil {
		return nil, err
	}
	read := time.Now()
	if err := r.leaveRoom(ctx, start, start, running); err != nil {
		return nil, err
	}
	if err := r.checkOrder(ctx, start, running, compareEvery); err != nil {
		return nil, err
	}
	return running, r.checkAhead(ctx, start, read)
}

// checkRoomAgain follows the claim of a start, which an earlier one may have left out of its count until then.
func (r *rollouts) checkRoomAgain(ctx context.Context, item willow.ID, running []willow.ItemInfo) error {
	if len(running) == 0 {
		return nil
	}
	start, err := r.queue.GetItem(ctx, item)
	if err != nil {
		return err
	}
	return r.leaveRoom(ctx, start, start, running)
}

// isBefore reports whether an item that was just read has a higher priority than a start, or the same and a greater age.
func isBefore(item willow.ItemInfo, start *willow.ItemInfo, read time.Time) bool {
	return item.Priority > start.Priority || item.Priority == start.Priority && item.Age > start.Age+willow.MillisOf(time.Since(read))
}

func (r *rollouts) explainLimits(ctx context.Context, item *willow.ItemInfo) (*willow.Explanation, error) {
	keys := willow.KV{"_willow_queue_name": r.queue.Name()}
	maps.Copy(keys, item.KeyValues)
	// All items have the weight and the costs of their queue.
	return r.servers.Rules().Explain(ctx, willow.ExplainRequest{KeyValues: keys, Amount: uint64(item.Weight), Costs: item.Costs})
}

// leaveRoom fails if a start would exceed a limit together with these others, in place of the item that is in flight.
func (r *rollouts) leaveRoom(ctx context.Context, start, inFlight *willow.ItemInfo, others []willow.ItemInfo) error {
	if len(others) == 0 {
		return nil
	}
	// With a narrower grant, an explanation leaves out rules that apply all the same.
	grant, err := r.servers.Access().Can(ctx, willow.CanRequest{Permission: "limits.read", Space: r.servers.SpaceName()})
	if err != nil {
		return err
	}
	later, err := r.laterStarts(ctx, inFlight.ID)
	if err != nil {
		return err
	}
	explanation, err := r.explainLimits(ctx, start)
	switch {
	case !coversAll(grant) || errors.Is(err, willow.ErrForbidden):
		return fmt.Errorf("%w: %s, whose limits the controller cannot read; it needs limits.read for all rules", errNotRegained, r.nameFor(start, others[0]))
	case err != nil:
		return err
	case explanation.Truncated:
		return fmt.Errorf("%w: %s, and too many rules apply to tell which they share", errNotRegained, r.nameFor(start, others[0]))
	}
	if later, err = r.stillLater(ctx, inFlight.ID, later); err != nil {
		return err
	}
	for _, rule := range explanation.Rules {
		for _, limit := range rule.Limits {
			if rule.Mode == willow.RuleModeShadow || limit.Per != nil || limit.Each != "" {
				continue
			}
			if limit.Adaptive != nil {
				limit.Limit = willow.Limit(limit.Adaptive.Limit)
			}
			if !mayCountIn(limit.Bucket, *inFlight) {
				limit.Used += limit.Requested
			}
			for _, other := range later {
				if mustCountIn(limit.Bucket, other) {
					limit.Used -= min(limit.Used, limit.Requested)
				}
			}
			sharing := slices.DeleteFunc(slices.Clone(others), func(other willow.ItemInfo) bool { return !mayCountIn(limit.Bucket, other) })
			if len(sharing) > 0 && limit.Used+uint64(len(sharing))*limit.Requested > uint64(limit.Limit) {
				return fmt.Errorf("%w: %s, under %s", errNotRegained, r.nameFor(start, sharing[0]), rule.Name)
			}
		}
	}
	return nil
}

// runningWithoutSlots returns the items of such rollouts, in all clusters. One that does not wait for this yet has only the keys of its object.
func (r *rollouts) runningWithoutSlots(ctx context.Context) ([]willow.ItemInfo, error) {
	var items []willow.ItemInfo
	for _, kind := range r.kinds() {
		objects, err := kind.lackingSlots(ctx, false)
		if err != nil {
			return nil, err
		}
		for key := range objects {
			keys := willow.KV{"cluster": r.restores.cluster, "kind": kind.kind.Kind, "namespace": key.Namespace, "name": key.Name}
			items = append(items, willow.ItemInfo{KeyValues: keys})
		}
	}
	// This comes second, because another replica may have given a returned item that priority, which resets its attempts.
	waiting, err := r.waitingForSlots(ctx)
	if err != nil {
		return nil, err
	}
	without := func(item willow.ItemInfo) []willow.ItemInfo {
		return slices.DeleteFunc(items, func(other willow.ItemInfo) bool {
			return keyOf(other) == keyOf(item) && other.KeyValues["cluster"] == item.KeyValues["cluster"] && other.KeyValues["kind"] == item.KeyValues["kind"]
		})
	}
	for _, item := range waiting {
		items = append(without(item), item)
	}
	if len(waiting) > 0 {
		// A rollout whose slot was in a backup has both items.
		for item, err := range r.queue.Items(ctx, &willow.Search{Limit: mostSettled}, willow.InStates(willow.ItemStateInFlight)) {
			if err != nil {
				return nil, err
			}
			items = without(item)
		}
	}
	controlled := map[string]bool{}
	return slices.DeleteFunc(items, func(item willow.ItemInfo) bool { return !r.mayRun(ctx, item, controlled) }), nil
}

func (r *rollouts) isLocal(item willow.ItemInfo) bool {
	return item.KeyValues["cluster"] == r.restores.cluster
}

// nameFor names the object of an item, and its cluster if that is another one. The readers of `start` may not know other namespaces.
func (r *rollouts) nameFor(start *willow.ItemInfo, item willow.ItemInfo) string {
	name := keyOf(item).String()
	if keyOf(item).Namespace != keyOf(*start).Namespace {
		name = "one in another namespace"
	}
	if r.isLocal(item) {
		return name
	}
	return fmt.Sprintf("%s in the cluster %v", name, item.KeyValues["cluster"])
}

// mayCountIn is false if an item has another value for a key of a bucket.
func mayCountIn(bucket willow.KV, item willow.ItemInfo) bool {
	for key, value := range bucket {
		if own, has := item.KeyValues[key]; has && fmt.Sprint(own) != fmt.Sprint(value) {
			return false
		}
	}
	return true
}

// mustCountIn is true if an item of this queue has all keys of a bucket, and their values.
func mustCountIn(bucket willow.KV, item willow.ItemInfo) bool {
	for key := range bucket {
		if _, has := item.KeyValues[key]; !has && key != "_willow_queue_name" {
			return false
		}
	}
	return mayCountIn(bucket, item)
}

// mayRun reports whether the object of an item may be rolling out. If another process controls it, its item counts for as long as that
// process may be there to remove it. `controlled` caches this.
func (r *rollouts) mayRun(ctx context.Context, item willow.ItemInfo, controlled map[string]bool) bool {
	for _, kind := range r.kinds() {
		if r.isLocal(item) && kind.kind.Kind == item.KeyValues["kind"] {
			object := kind.kind.object()
			return client.IgnoreNotFound(kind.objects.Get(ctx, keyOf(item), object)) != nil || kind.kind.needsSlot(object)
		}
	}
	keys := willow.KV{"cluster": item.KeyValues["cluster"], "kind": item.KeyValues["kind"]}
	if keys["cluster"] == nil || keys["kind"] == nil {
		return false
	}
	if hasJustExpired(item) || r.name.mayHaveLapsed() {
		return true
	}
	name := fmt.Sprint(keys)
	if _, isKnown := controlled[name]; !isKnown {
		// The lock of the name outlasts a short outage, but not every cluster has one.
		ofName := r.clusterLock("name")
		ofName["cluster"] = keys["cluster"]
		controlled[name] = r.mayBeHeld(ctx, ofName) || r.mayBeHeld(ctx, r.reporterLock(keys))
	}
	return controlled[name]
}

func (r *rollouts) mayBeHeld(ctx context.Context, lock willow.KV) bool {
	locks, err := r.servers.Locks().Query(ctx, &willow.Search{Where: whereEqual(lock), Limit: 1})
	return err != nil || len(locks.Items) > 0
}
