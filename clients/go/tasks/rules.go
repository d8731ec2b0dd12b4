package tasks

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	willow "github.com/willow-project/willow/clients/go"
)

// raceTries is how often a rule or schedule is read again if other workers change it at the same time.
const raceTries = 20

// applyRules reconciles the rules of a queue with the limits of its tasks.
func (a *App) applyRules(ctx context.Context, log *slog.Logger, rules willow.Rules, queue string, tasks []*definition) error {
	declared := map[string]rule{}
	for _, task := range tasks {
		for _, rule := range task.rules {
			declared[rule.stem] = rule
		}
	}
	existing := map[string]*willow.Rule{}
	for found, err := range rules.All(ctx, &willow.Search{Where: map[string]willow.Tests{queueNameKey: {Eq: queue}}}) {
		if isForbidden(err) && len(declared) == 0 {
			return nil
		} else if err != nil {
			return fmt.Errorf("reading the rules: %w", err)
		}
		stem := stemOf(found.Name)
		if _, isDeclared := declared[stem]; isDeclared {
			existing[stem] = &found
		} else if stem != "" && !a.declaresRule(stem) && slices.ContainsFunc(tasks, func(task *definition) bool { return task.owns(found) }) {
			log.Warn("willow: the code no longer declares a rule, but it still applies; remove it with `willow rule delete`", "rule", found.Name)
		}
	}
	for _, stem := range slices.Sorted(maps.Keys(declared)) {
		if err := declared[stem].apply(ctx, log, rules, existing[stem]); err != nil {
			return fmt.Errorf("applying the rule %s: %w", declared[stem].Name, err)
		}
	}
	return nil
}

func (a *App) declaresRule(stem string) bool {
	return slices.ContainsFunc(a.declared(), func(task *definition) bool {
		return slices.ContainsFunc(task.rules, func(own rule) bool { return own.stem == stem })
	})
}

// owns reports whether a rule is for this task, or has the name of one of its shared limits.
func (d *definition) owns(found willow.Rule) bool {
	if task, hasTask := found.KeyValues[taskKey]; hasTask {
		return task == d.name
	}
	return slices.ContainsFunc(d.rules, func(own rule) bool {
		return own.sharedAs != "" && strings.HasPrefix(found.Name, d.queue+"."+own.sharedAs+".")
	})
}

// isForbidden lets a worker start without the permission to look for what it does not declare.
func isForbidden(err error) bool { return errors.Is(err, willow.ErrForbidden) }

// stemOf returns nothing for a name that was not derived from a limit.
func stemOf(name string) string { return name[:max(strings.LastIndex(name, defaultMarker), 0)] }

// apply creates or updates the rule. found is nil if it was missing.
func (r rule) apply(ctx context.Context, log *slog.Logger, rules willow.Rules, found *willow.Rule) (err error) {
	for range raceTries {
		if found == nil {
			if _, err = rules.Create(ctx, r.CreateRuleRequest); err == nil {
				log.Info("willow: created a rule", "rule", r.Name)
			}
		} else {
			err = r.update(ctx, log, rules, found)
		}
		refusal, isRefused := errors.AsType[*willow.Error](err)
		if !isRefused {
			return err
		}
		current := refusal.Existing
		switch refusal.Code {
		case willow.ErrAlreadyExists:
		case willow.ErrRevisionMismatch, willow.ErrRuleNotFound:
			current = found.ID
		default:
			return err
		}
		if found, err = rules.Get(ctx, string(current)); err != nil && !errors.Is(err, willow.ErrRuleNotFound) {
			return err
		}
	}
	return errors.New("other clients keep changing it; start the worker again")
}

// update changes a rule only if that undoes nothing: its limit is the one in its name, or the one that the code now declares.
func (r rule) update(ctx context.Context, log *slog.Logger, rules willow.Rules, found *willow.Rule) error {
	log = log.With("rule", found.Name, "limit", found.Limit, "declared", r.Limit)
	isAsDeclared := found.Name == r.stem+defaultMarker+found.Limit.String() || found.Limit == r.Limit
	switch {
	case !maps.Equal(found.KeyValues, r.KeyValues) || found.Unit != r.Unit:
		return fmt.Errorf("the rule %s has other key values or another unit; rename it, or the task or limit", found.Name)
	case stemOf(found.Name) != r.stem:
		log.Warn("willow: an equal rule of another name applies instead of a declared limit; " +
			"to use the declared one, run `willow rule delete`, which also removes its overrides, and restart the worker")
	case !isAsDeclared || found.Mode != willow.RuleModeEnforce || orZero(found.Per) != r.Per || found.Each != "":
		log.Warn("willow: an operator has changed a rule, so it is kept; "+
			"declare the same limit, or run `willow rule delete`, which also removes its overrides, and restart the worker",
			"mode", found.Mode, "window", orZero(found.Per).Duration())
	case found.Name != r.Name:
		change := willow.UpdateRuleRequest{Name: r.Name, Limit: r.Limit, Mode: found.Mode}
		if _, err := rules.Update(ctx, string(found.ID), change, willow.IfRevision(found.Revision)); err != nil {
			return err
		}
		log.Info("willow: updated a rule to the declared limit")
	}
	return nil
}
