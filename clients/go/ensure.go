package willow

import (
	"context"
	"encoding/json"
	"errors"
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
			MaxItems: request.MaxItems, MaxDeadLetters: request.MaxDeadLetters, HistoryBytes: request.HistoryBytes,
			Defaults: request.Defaults,
		}
		if settings == (PatchQueueRequest{}) {
			return found, nil
		}
		return queue.Update(ctx, settings)
	})
}

// Ensure creates the rule if it is missing. If one has this name, or these key values and this window, Ensure changes the
// settings in the request, also the name, and keeps the others. So a program can call it whenever it starts. A
// concurrency limit and a rate limit for the same key values are two rules.
//
// If the name belongs to a rule with other key values, the error is [ErrAlreadyExists].
func (r Rules) Ensure(ctx context.Context, request CreateRuleRequest) (*Rule, error) {
	rules := r.client.fresh().Rules()
	create := func() (*Rule, error) { return rules.Create(ctx, request) }
	return ensure(create, func(taken error) (*Rule, error) {
		found, err := rules.Get(ctx, string(asRefusal(taken).Existing))
		if err != nil {
			return nil, err
		}
		change := UpdateRuleRequest{
			Name: request.Name, KeyValues: request.KeyValues, Limit: request.Limit, Mode: request.Mode,
			Each: request.Each, TimeZone: request.TimeZone,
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
		return rule, err
	})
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
