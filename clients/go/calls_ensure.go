package willow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
)

// ensureTries is how often Ensure begins again if others create, change or delete the same thing at the same time.
const ensureTries = 100

// Ensure creates the queue if it is missing. If it exists, this changes the settings in the request, and keeps the others.
// So a program can call it whenever it starts. The name in the request can be empty.
//
// Labels (KeyValues) never change. If the request has others than the queue, the error is [ErrAlreadyExists].
func (q *Queue) Ensure(ctx context.Context, request CreateQueueRequest) (*QueueInfo, error) {
	if request.Name == "" {
		request.Name = q.name
	}
	queue := q.client.fresh().Queue(request.Name)
	create := func() (*QueueInfo, error) { return queue.Create(ctx, request) }
	return ensure(create, func(taken error) (*QueueInfo, error) {
		found, err := queue.Get(ctx)
		if err != nil {
			return nil, err
		}
		if request.KeyValues != nil && !areSame(request.KeyValues, found.KeyValues) {
			return nil, taken
		}
		settings := PatchQueueRequest{
			MaxItems: request.MaxItems, MaxBytes: request.MaxBytes,
			MaxDeadLetters: request.MaxDeadLetters, HistoryBytes: request.HistoryBytes,
			Defaults: request.Defaults, KeepResults: request.KeepResults,
			KeepRecords: request.KeepRecords, MaxRecordBytes: request.MaxRecordBytes,
		}
		if request.MetricKeys != nil {
			settings.MetricKeys = &request.MetricKeys
		}
		if settings == (PatchQueueRequest{}) {
			return found, nil
		}
		return queue.Update(ctx, settings)
	})
}

// Ensure creates the rule if it is missing. If it exists, this changes the settings in the request, and keeps the others.
// So a program can call it whenever it starts. A concurrency limit and a rate limit for the same key values are two rules.
//
// Ensure finds the rule by its name, otherwise by its key values, unit and window. In the second case it renames the rule, and
// logs a warning (see [WithLogger]). Without a Mode, a shadow rule stays one and enforces nothing. With [RuleModeShadow]
// and a new name, a shadow rule is added beside an enforced one.
//
// If the name belongs to a rule with other key values, another unit or another anchor date, the error is
// [ErrAlreadyExists], because these never change.
func (r Rules) Ensure(ctx context.Context, request CreateRuleRequest) (*Rule, error) {
	rules := r.client.fresh().Rules()
	create := func() (*Rule, error) { return rules.Create(ctx, request) }
	return ensure(create, func(taken error) (*Rule, error) {
		found, err := rules.Get(ctx, string(asRefusal(taken).Existing))
		if err != nil {
			return nil, err
		}
		if request.Unit != found.Unit || request.AnchorDate != "" && request.AnchorDate != found.AnchorDate {
			return nil, taken
		}
		change := UpdateRuleRequest{
			Name: request.Name, KeyValues: request.KeyValues, Limit: request.Limit, Mode: request.Mode,
			Each: request.Each, TimeZone: request.TimeZone, Burst: request.Burst,
		}
		if request.Adaptive {
			change.Adaptive = new(true)
		}
		if request.Pace {
			change.Pace = new(true)
		}
		if request.Per != 0 {
			change.Per = &request.Per
		}
		var options []CallOption
		if request.Mode == "" {
			// An update needs a mode. If it is the old one, no other client may have changed it in the meantime.
			change.Mode, options = found.Mode, []CallOption{IfRevision(found.Revision)}
		}
		rule, err := rules.Update(ctx, string(found.ID), change, options...)
		if errors.Is(err, ErrKeyValuesImmutable) {
			return nil, taken
		}
		if err == nil && rule.Name != found.Name {
			r.client.core.log.Warn(renameWarning(found, rule, request))
		}
		return rule, err
	})
}

// renameWarning says what a rename has changed, because the caller may have meant to add a second rule.
func renameWarning(old, rule *Rule, request CreateRuleRequest) string {
	text := fmt.Sprintf("willow: Ensure renamed the rule %q to %q, because it has the same key values and window", old.Name, rule.Name)
	if old.Limit != rule.Limit {
		text += fmt.Sprintf("; its limit changed from %v to %v", old.Limit, rule.Limit)
	}
	if request.Mode == "" && rule.Mode == RuleModeShadow {
		text += `; it stays a shadow rule and enforces nothing: set Mode to "enforce" to change this`
	}
	return text
}

// ensure creates something, or changes it if it exists. change gets the error that says so.
func ensure[T any](create func() (*T, error), change func(taken error) (*T, error)) (*T, error) {
	for tries := 1; ; tries++ {
		made, err := create()
		if !errors.Is(err, ErrAlreadyExists) {
			return made, err
		}
		made, err = change(err)
		// Another client may just have deleted or changed it.
		isRace := errors.Is(err, ErrQueueNotFound) || errors.Is(err, ErrRuleNotFound) || errors.Is(err, ErrRevisionMismatch)
		if !isRace || tries == ensureTries {
			return made, err
		}
	}
}

// fresh returns a client whose reads are up to date.
func (c *Client) fresh() *Client {
	other := *c
	other.isStale = false
	return &other
}

// areSame reports whether the server stores these key values if it is given those.
func areSame(given, stored KV) bool {
	var read KV
	text, err := json.Marshal(given)
	if err == nil {
		err = json.Unmarshal(text, &read)
	}
	return err == nil && (len(read) == 0 && len(stored) == 0 || reflect.DeepEqual(read, stored))
}
