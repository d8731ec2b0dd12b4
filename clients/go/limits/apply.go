package limits

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	willow "github.com/willow-project/willow/clients/go"
)

// mostSaid is how many differences people are told. Kubernetes refuses long events.
const mostSaid = 5

// apply makes the rule of an object what the object says, if the rule belongs to the object.
func (t *term) apply(ctx context.Context, object *unstructured.Unstructured, rules rules) (verdict, error) {
	name := object.GetName()
	want, err := wantedBy(object)
	if err != nil {
		return notReady("Invalid", "%v", err), nil
	}
	rule, entry := t.find(name, rules)
	if rule != nil && !entry.WasThere && !reflect.DeepEqual(want.rule.KeyValues, rule.KeyValues) {
		// There is a new object with this name.
		if err := rules.copies.remove(ctx, rule); err != nil {
			return verdict{}, err
		}
		if err := t.servers.Rules().Delete(ctx, string(rule.ID), willow.IfRevision(rule.Revision)); err != nil {
			return verdict{}, err
		}
		rule = nil
	}
	if rule == nil {
		if rule, err = t.create(ctx, want); err != nil {
			return verdict{}, err
		}
		// If an override is refused, the rule is ours nevertheless.
		entry = entryOf(rule, nil, false)
		t.record.entries[name] = entry
	}
	overrides, err := t.overridesOf(ctx, rule)
	if err != nil {
		return verdict{}, err
	}
	differences := want.differences(rule, overrides)
	now := entryOf(rule, overrides, entry.WasThere)
	if len(differences) > 0 {
		text := strings.Join(differences[:min(len(differences), mostSaid)], ", ")
		// Only a restore from a backup lowers a revision.
		if now.WasThere && now != entry && now.Revision >= entry.Revision {
			return notReady("RuleExists", "others have made the rule %s in Willow, and it is different: %s; "+
				"correct this object or the rule, or delete the rule", name, text), nil
		}
		if now != entry {
			t.events.Eventf(object, nil, "Normal", "Corrected", "Apply",
				"somebody has changed the rule in Willow, and it is as before again: it had %s", text)
		}
		delete(t.overrides, rule.ID)
		have := state{t.servers.Rules(), rule, slices.Clone(overrides)}
		err := have.become(ctx, want)
		// If something was refused, the rest is as it was changed.
		t.record.entries[name] = entryOf(have.rule, have.overrides, now.WasThere)
		return want.verdictOf(have.rule, now.WasThere), err
	}
	t.record.entries[name] = now
	return want.verdictOf(rule, now.WasThere), nil
}

// find returns the rule of an object, if there is one, and what this cluster knows of it.
func (t *term) find(name string, rules rules) (*willow.Rule, entry) {
	rule, ofOthers := rules.byName[name], entry{WasThere: true}
	known, isKnown := t.record.entries[name]
	if !isKnown {
		return rule, ofOthers
	}
	if renamed := rules.byID[known.ID]; rule == nil && renamed != nil && !t.isOfAnother(renamed.Name) {
		rule = renamed
	}
	if rule != nil && (rule.Unit != "" || rule.AnchorDate != "") {
		// The controller creates no such rule, and neither can be added later.
		return rule, ofOthers
	}
	if rule != nil && (known.ID != "" && known.ID != rule.ID || t.deleted[name] && known.Revision != rule.Revision) {
		// It was deleted, and another client has created a new one.
		return rule, ofOthers
	}
	return rule, known
}

// create creates a rule. If it is refused, this cluster has no claim to a rule that others make with this name.
func (t *term) create(ctx context.Context, want *wanted) (*willow.Rule, error) {
	rule, err := t.servers.Rules().Create(ctx, want.rule)
	var refusal *willow.Error
	if !errors.As(err, &refusal) {
		t.created[want.rule.Name] = true
		return rule, err
	}
	name := want.rule.Name
	isTaken := errors.Is(err, willow.ErrAlreadyExists)
	if isTaken || t.record.entries[name] == (entry{}) {
		delete(t.record.entries, name)
	}
	if !isTaken {
		return nil, err
	}
	other, err := t.servers.Rules().Get(ctx, string(refusal.Existing))
	if err != nil {
		return nil, err
	}
	if other.Name == name {
		// It was created a moment ago.
		return nil, willow.ErrRevisionMismatch
	}
	return nil, &takenError{other.Name}
}

// takenError names the rule that is in the way of a new one.
type takenError struct{ rule string }

func (e *takenError) Error() string {
	return fmt.Sprintf("the rule %s in Willow has the same keys and the same window; delete it, or this object", e.rule)
}

// isOfAnother reports whether a rule belongs to an object with its name.
func (t *term) isOfAnother(name string) bool {
	_, isKnown := t.record.entries[name]
	return isKnown || t.seen[name]
}

func (t *term) overridesOf(ctx context.Context, rule *willow.Rule) ([]willow.Override, error) {
	if known, isKnown := t.overrides[rule.ID]; isKnown || rule.Overrides == 0 {
		return known, nil
	}
	overrides, err := readOverrides(ctx, t.servers.Rules(), rule)
	if err == nil {
		t.overrides[rule.ID] = overrides
	}
	return overrides, err
}

func readOverrides(ctx context.Context, rules willow.Rules, rule *willow.Rule) ([]willow.Override, error) {
	var overrides []willow.Override
	if rule.Overrides == 0 {
		return nil, nil
	}
	for override, err := range rules.Overrides(string(rule.ID)).All(ctx, &willow.Search{Limit: 1000}) {
		if err != nil {
			return nil, err
		}
		overrides = append(overrides, override)
	}
	return overrides, nil
}
