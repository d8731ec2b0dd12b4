package limits

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	// compareEvery is how often everything is compared, even if nothing seems to have changed.
	compareEvery = 10 * time.Minute
	// refusedFor is how long the controller does not try again what Willow has refused, unless the object changes.
	refusedFor = time.Minute
	// goneFor is how long an object must be gone until its rule is deleted. Some tools delete objects to create them anew.
	goneFor = 10 * time.Second
	// goneForAtStart is the same for objects that were deleted while no controller ran. After a new installation, it takes a while until
	// all objects are there again.
	goneForAtStart = 10 * time.Minute
	// mostChanges is how many changes in Willow are looked at one by one.
	mostChanges = 20
)

// term is the time in which one replica keeps the rules.
type term struct {
	*keeper
	record *record
	began  time.Time
	// compareAt is when everything is compared next, if nothing changes before.
	compareAt time.Time
	// lastChange is the number of the newest change in Willow that was looked at. It is nil before the first look.
	lastChange *uint64
	// overrides has those of rules that have not changed since they were read.
	overrides map[willow.ID][]willow.Override
	// deleted has the names of rules that others have deleted since the last comparison. created has those that this replica has
	// created since it has looked at the changes.
	deleted, created map[string]bool
	// seen has the objects that existed in this term. goneSince has those that are gone.
	seen      map[string]bool
	goneSince map[string]time.Time
	refusals  map[string]refusal
	usage     usage
	// space is that of the queue, if it is isolated.
	space string
}

// refusal is what Willow has refused.
type refusal struct {
	generation int64
	until      time.Time
	verdict    verdict
}

func (k *keeper) newTerm(record *record) *term {
	return &term{
		keeper: k, record: record, began: k.now(), overrides: map[willow.ID][]willow.Override{}, refusals: map[string]refusal{},
		deleted: map[string]bool{}, created: map[string]bool{}, seen: map[string]bool{}, goneSince: map[string]time.Time{},
	}
}

// keep keeps the rules until something fails that is not a refusal.
func (t *term) keep(ctx context.Context) error {
	ticks := time.NewTicker(lookEvery)
	defer ticks.Stop()
	for isWoken := true; ; {
		if err := t.look(ctx, isWoken); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.woken:
			isWoken = true
		case <-ticks.C:
			isWoken = false
		}
	}
}

// look compares everything if there is a reason to do so.
func (t *term) look(ctx context.Context, isWoken bool) error {
	isChanged, err := t.readChanges(ctx)
	if err != nil {
		return err
	}
	isMeasured, err := t.measure(ctx)
	if err != nil {
		return err
	}
	before := t.space
	if t.space, err = t.isolatedSpace(ctx); err != nil {
		return err
	}
	// The changes that were read are not those of an isolated queue.
	if isWoken || isChanged || t.space != "" || before != "" || !t.now().Before(t.compareAt) {
		return t.compare(ctx)
	}
	if isMeasured {
		return t.reportUsage(ctx)
	}
	return nil
}

// readChanges forgets what was changed in Willow, and reports whether one of our rules may be different now.
func (t *term) readChanges(ctx context.Context) (isChanged bool, err error) {
	page, err := t.servers.Changes(ctx, willow.QueryChangesRequest{Of: willow.ChangedRule, Limit: mostChanges})
	if err != nil {
		return false, err
	}
	defer clear(t.created)
	last, newest := t.lastChange, uint64(0)
	if len(page.Changes) > 0 {
		newest = page.Changes[0].Number
	}
	if t.lastChange = &newest; last == nil || *last == newest {
		// At first, everything is compared anyway.
		return false, nil
	}
	for _, change := range page.Changes {
		if change.Number <= *last {
			return isChanged, nil
		}
		name := change.Name
		if change.Rule != "" {
			name = change.Rule
		}
		if change.What == "rule.deleted" {
			t.deleted[name] = t.deleted[name] || !t.created[name]
			// This may have been in the way of others.
			isChanged = isChanged || len(t.refusals) > 0
			clear(t.refusals)
		}
		for ours, entry := range t.record.entries {
			if ours == name || entry.ID == change.ID {
				delete(t.overrides, entry.ID)
				isChanged = true
			}
		}
	}
	if page.Next != nil {
		// There may be more new ones.
		clear(t.overrides)
		return true, nil
	}
	return isChanged, nil
}

// compare makes each rule what its object says, and deletes those whose objects are gone.
func (t *term) compare(ctx context.Context) (err error) {
	// What was changed must be noted, even if this replica has to stop now.
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lease)
		defer cancel()
		err = errors.Join(err, t.record.save(ctx))
	}()
	objects, err := t.list(ctx)
	if err != nil {
		return err
	}
	if len(objects) == 0 {
		if err := t.checkInstalled(ctx); err != nil {
			return err
		}
	}
	rules, err := t.readRules(ctx, objects)
	if err != nil {
		return err
	}
	if err := t.claim(ctx, objects, rules); err != nil {
		return err
	}
	t.compareAt = t.now().Add(compareEvery)
	exists, verdicts := map[string]bool{}, make([]verdict, len(objects))
	for i := range objects {
		name := objects[i].GetName()
		exists[name], t.seen[name] = true, true
		if verdicts[i], err = t.keepOne(ctx, &objects[i], rules); err != nil {
			return fmt.Errorf("limit %s: %w", name, err)
		}
	}
	clear(t.deleted)
	if err := t.deleteLeftovers(ctx, exists, rules); err != nil {
		return err
	}
	// The API server takes only some calls a second from a controller, so this comes last.
	for i := range objects {
		if err := t.report(ctx, &objects[i], t.usage.fullest[objects[i].GetName()], verdicts[i]); err != nil {
			return err
		}
	}
	return nil
}

// rules are those for which there are objects or entries.
type rules struct {
	byName map[string]*willow.Rule
	byID   map[willow.ID]*willow.Rule
	copies *copies
}

func (t *term) readRules(ctx context.Context, objects []unstructured.Unstructured) (rules, error) {
	names, ids := map[string]bool{}, map[willow.ID]bool{}
	for _, object := range objects {
		names[object.GetName()] = true
	}
	for name, entry := range t.record.entries {
		names[name], ids[entry.ID] = true, true
	}
	found := rules{byName: map[string]*willow.Rule{}, byID: map[willow.ID]*willow.Rule{}}
	if len(names) == 0 {
		return found, nil
	}
	found.copies = t.readCopies(ctx)
	for rule, err := range t.servers.Rules().All(ctx, &willow.Search{Limit: 1000}) {
		if err != nil {
			return found, err
		}
		if names[rule.Name] {
			found.byName[rule.Name] = &rule
		}
		if ids[rule.ID] {
			found.byID[rule.ID] = &rule
		}
	}
	return found, nil
}

// claim notes which rules this cluster is going to make. So they are its own, even if this replica crashes right after that.
func (t *term) claim(ctx context.Context, objects []unstructured.Unstructured, rules rules) error {
	for _, object := range objects {
		name := object.GetName()
		if _, isKnown := t.record.entries[name]; !isKnown && rules.byName[name] == nil && !t.isRefused(&object) {
			t.record.entries[name] = entry{}
		}
	}
	return t.record.save(ctx)
}

// isRefused reports whether Willow has refused this version of an object a moment ago.
func (t *term) isRefused(object *unstructured.Unstructured) bool {
	refusal, wasRefused := t.refusals[object.GetName()]
	return wasRefused && refusal.generation == object.GetGeneration() && t.now().Before(refusal.until)
}

// keepOne keeps the rule of one object. It fails only if it is no use to go on with others.
func (t *term) keepOne(ctx context.Context, object *unstructured.Unstructured, rules rules) (verdict, error) {
	name := object.GetName()
	if t.isRefused(object) {
		t.compareNoLaterThan(t.refusals[name].until)
		return t.refusals[name].verdict, nil
	}
	delete(t.refusals, name)
	verdict, err := t.apply(ctx, object, rules)
	var refused *willow.Error
	var taken *takenError
	switch {
	case err == nil && verdict.isReady && rules.copies != nil:
		want, err := wantedBy(object)
		if err != nil {
			return verdict, err
		}
		return rules.copies.keep(ctx, want, t.queue, verdict), nil
	case err == nil && verdict.isReady:
		return verdict, nil
	case err == nil:
	case errors.Is(err, willow.ErrRevisionMismatch), errors.Is(err, willow.ErrRuleNotFound), errors.Is(err, willow.ErrOverrideNotFound):
		// Another client changes it at this moment.
		t.wake()
		return unchanged, nil
	case errors.As(err, &taken):
		verdict = notReady("KeysTaken", "%v", taken)
	case errors.As(err, &refused) && (!refused.Retryable || refused.Status == http.StatusConflict):
		verdict = refusedBy(err, refused)
	default:
		return verdict, err
	}
	until := t.now().Add(refusedFor)
	t.refusals[name] = refusal{generation: object.GetGeneration(), until: until, verdict: verdict}
	t.compareNoLaterThan(until)
	return verdict, nil
}

func (t *term) compareNoLaterThan(at time.Time) {
	if at.Before(t.compareAt) {
		t.compareAt = at
	}
}

// deleteLeftovers deletes the rules that this cluster has made for objects that are gone.
func (t *term) deleteLeftovers(ctx context.Context, exists map[string]bool, rules rules) error {
	var due []string
	for name := range t.record.entries {
		if exists[name] {
			delete(t.goneSince, name)
		} else if at := t.deleteAt(name); t.now().Before(at) {
			t.compareNoLaterThan(at)
		} else {
			due = append(due, name)
		}
	}
	if len(due) == 0 {
		return nil
	}
	// If limits are being uninstalled, their rules stay.
	if err := t.checkInstalled(ctx); err != nil {
		return err
	}
	for _, name := range due {
		if err := t.deleteRule(ctx, name, t.record.entries[name], rules); err != nil {
			return err
		}
	}
	return nil
}

// deleteAt returns when the rule of an object that is gone can be deleted.
func (t *term) deleteAt(name string) time.Time {
	if !t.seen[name] {
		return t.began.Add(goneForAtStart)
	}
	if t.goneSince[name].IsZero() {
		t.goneSince[name] = t.now()
	}
	return t.goneSince[name].Add(goneFor)
}

func (t *term) deleteRule(ctx context.Context, name string, entry entry, rules rules) error {
	log, rule := log.FromContext(ctx).WithValues("limit", name), rules.byName[name]
	if rule != nil && !entry.WasThere && rule.Revision == entry.Revision {
		copyErr := rules.copies.remove(ctx, rule)
		err := copyErr
		if err == nil {
			err = t.servers.Rules().Delete(ctx, string(rule.ID), willow.IfRevision(entry.Revision))
		}
		if copyErr != nil || errors.Is(err, willow.ErrForbidden) {
			t.compareNoLaterThan(t.now().Add(refusedFor))
			log.Error(err, "cannot delete the rule of an object that is gone")
			return nil
		}
		if err != nil && !errors.Is(err, willow.ErrRuleNotFound) && !errors.Is(err, willow.ErrRevisionMismatch) {
			return err
		}
		log.Info("the object is gone, and so is its rule in Willow")
	} else if rule != nil {
		log.Info("the object is gone, and its rule in Willow stays, because others have made or changed it")
	}
	delete(t.record.entries, name)
	delete(t.goneSince, name)
	return nil
}
