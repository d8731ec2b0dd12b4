package limits

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// recordName is the name of the ConfigMap.
const recordName = "willow-limits"

// An entry is what the controller knows of a rule for which there is an object, or was one.
//
// Rules in Willow do not say to whom they belong. So this decides whether the controller may change or delete a rule. It is not in the
// object, because it must still be there when the object is gone. A finalizer would keep the object, but for ever if the controller is
// uninstalled first.
type entry struct {
	ID willow.ID `json:"id"`
	// Revision is that of the rule after the last change by the controller.
	Revision uint64 `json:"revision"`
	// WasThere means that people, or another cluster, have made the rule before the object. The controller never deletes it, and changes
	// it only if no other replica has done so since.
	WasThere bool `json:"wasThere,omitempty"`
	// Overrides stands for the revisions of all overrides.
	Overrides uint64 `json:"overrides,omitempty"`
}

// entryOf returns an entry for a rule as it is now.
func entryOf(rule *willow.Rule, overrides []willow.Override, wasThere bool) entry {
	hash := fnv.New64a()
	byID := func(a, b willow.Override) int { return strings.Compare(string(a.ID), string(b.ID)) }
	for _, override := range slices.SortedFunc(slices.Values(overrides), byID) {
		fmt.Fprintln(hash, override.ID, override.Revision)
	}
	sum := uint64(0)
	if len(overrides) > 0 {
		sum = hash.Sum64()
	}
	return entry{ID: rule.ID, Revision: rule.Revision, WasThere: wasThere, Overrides: sum}
}

// A record has the entries, by the name of their objects. It is stored in a ConfigMap.
type record struct {
	entries map[string]entry
	objects client.Client
	stored  *corev1.ConfigMap
}

// loadRecord reads the record, or creates it.
func (k *keeper) loadRecord(ctx context.Context) (*record, error) {
	stored := &corev1.ConfigMap{}
	stored.Namespace, stored.Name = k.namespace, recordName
	err := k.uncached.Get(ctx, client.ObjectKeyFromObject(stored), stored)
	if apierrors.IsNotFound(err) {
		if err = k.objects.Create(ctx, stored); apierrors.IsAlreadyExists(err) {
			// Another replica was faster.
			err = k.uncached.Get(ctx, client.ObjectKeyFromObject(stored), stored)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read which limits this cluster has made: %w", err)
	}
	record := &record{entries: map[string]entry{}, objects: k.objects, stored: stored}
	for name, text := range stored.Data {
		var entry entry
		if err := json.Unmarshal([]byte(text), &entry); err != nil {
			return nil, fmt.Errorf("remove the wrong line %s from the ConfigMap %s/%s: %w", name, k.namespace, recordName, err)
		}
		record.entries[name] = entry
	}
	return record, nil
}

// save stores the record if it has changed. It fails if another replica has stored it meanwhile.
func (r *record) save(ctx context.Context) error {
	data := make(map[string]string, len(r.entries))
	for name, entry := range r.entries {
		text, err := json.Marshal(entry)
		if err != nil {
			return err
		}
		data[name] = string(text)
	}
	if len(data) == 0 && len(r.stored.Data) == 0 || reflect.DeepEqual(data, r.stored.Data) {
		return nil
	}
	r.stored.Data = data
	if err := r.objects.Update(ctx, r.stored); err != nil {
		return fmt.Errorf("cannot note which limits this cluster has made: %w", err)
	}
	return nil
}
