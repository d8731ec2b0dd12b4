package limits

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	willow "github.com/willow-project/willow/clients/go"
)

// state is a rule as it is now.
type state struct {
	rules     willow.Rules
	rule      *willow.Rule
	overrides []willow.Override
}

// become changes the rule in place, so that it goes on to count.
//
// This takes several calls. If it allowed more in between than before and afterwards, all waiting work would start. So new overrides
// come before the rule, and old ones go after it. Shares never guarantee more than the limit, so they shrink before it, and grow after it.
func (s *state) become(ctx context.Context, want *wanted) error {
	for _, override := range slices.Clone(s.overrides) {
		request, isWanted := want.like(override)
		var err error
		if override.Guarantee != nil && !isWanted {
			err = s.remove(ctx, override)
		} else if override.Guarantee != nil && *request.Guarantee < *override.Guarantee {
			err = s.put(ctx, request)
		}
		if err != nil {
			return err
		}
	}
	if err := s.putAll(ctx, want, false); err != nil {
		return err
	}
	if len(want.ruleDifferences(s.rule)) > 0 {
		changed, err := s.rules.Update(ctx, string(s.rule.ID), want.update(s.rule), willow.IfRevision(s.rule.Revision))
		if err != nil {
			return err
		}
		s.rule = changed
	}
	if err := s.putAll(ctx, want, true); err != nil {
		return err
	}
	for _, override := range slices.Clone(s.overrides) {
		if _, isWanted := want.like(override); !isWanted {
			if err := s.remove(ctx, override); err != nil {
				return err
			}
		}
	}
	return nil
}

// putAll creates or changes all shares, or all other overrides.
func (s *state) putAll(ctx context.Context, want *wanted, areShares bool) error {
	for _, name := range slices.Sorted(maps.Keys(want.overrides)) {
		request := want.overrides[name]
		if (request.Guarantee != nil) == areShares {
			if err := s.put(ctx, request); err != nil {
				return err
			}
		}
	}
	return nil
}

// put creates or changes an override. Its keys say which one it is, because they never change.
func (s *state) put(ctx context.Context, request willow.CreateOverrideRequest) error {
	if err := s.freeName(ctx, request); err != nil {
		return err
	}
	calls := s.rules.Overrides(string(s.rule.ID))
	i := slices.IndexFunc(s.overrides, func(override willow.Override) bool { return hasKeysOf(request, override) })
	if i >= 0 {
		if isSame(request, s.overrides[i]) {
			return nil
		}
		changed, err := calls.Update(ctx, string(s.overrides[i].ID), willow.UpdateOverrideRequest{
			Name: request.Name, Limit: request.Limit, Guarantee: request.Guarantee,
		})
		if err != nil {
			return fmt.Errorf("%s: %w", request.Name, err)
		}
		s.overrides[i] = *changed
		return nil
	}
	for _, override := range slices.Clone(s.overrides) {
		if reflect.DeepEqual(override.KeyValues, request.KeyValues) {
			if err := s.remove(ctx, override); err != nil {
				return err
			}
		}
	}
	created, err := calls.Create(ctx, request)
	if err != nil {
		return fmt.Errorf("%s: %w", request.Name, err)
	}
	s.overrides = append(s.overrides, *created)
	return nil
}

// freeName renames the override that has the name of a request, but other keys. It stays in force until it gets its own name, or is removed.
func (s *state) freeName(ctx context.Context, request willow.CreateOverrideRequest) error {
	i := slices.IndexFunc(s.overrides, func(other willow.Override) bool { return other.Name == request.Name && !hasKeysOf(request, other) })
	if i < 0 {
		return nil
	}
	id := string(s.overrides[i].ID)
	renamed, err := s.rules.Overrides(string(s.rule.ID)).Update(ctx, id, willow.UpdateOverrideRequest{Name: "was-" + id})
	if err != nil {
		return fmt.Errorf("%s: %w", request.Name, err)
	}
	s.overrides[i] = *renamed
	return nil
}

func (s *state) remove(ctx context.Context, override willow.Override) error {
	if err := s.rules.Overrides(string(s.rule.ID)).Delete(ctx, string(override.ID)); err != nil {
		return fmt.Errorf("%s: %w", override.Name, err)
	}
	s.overrides = slices.DeleteFunc(s.overrides, func(other willow.Override) bool { return other.ID == override.ID })
	return nil
}
