package willow

import (
	"context"
	"iter"
)

// Rules are the calls for the rules of the limiter.
type Rules struct{ client *Client }

// Rules returns the calls for the rules of the limiter.
func (c *Client) Rules() Rules { return Rules{c} }

// Create adds a rule.
func (r Rules) Create(ctx context.Context, request CreateRuleRequest) (*Rule, error) {
	return change[Rule](ctx, r.client, newCall("POST /v1/limiter/rules").json(request), request.RequestID)
}

// Get returns a rule, by its name or id.
func (r Rules) Get(ctx context.Context, rule string) (*Rule, error) {
	return read[Rule](ctx, r.client, newCall("GET /v1/limiter/rules/{rule}", rule))
}

// Update changes a rule.
func (r Rules) Update(ctx context.Context, rule string, request UpdateRuleRequest, options ...CallOption) (*Rule, error) {
	call := newCall("PUT /v1/limiter/rules/{rule}", rule).json(request)
	return change[Rule](ctx, r.client, call, request.RequestID, options...)
}

// Delete removes a rule and its overrides.
func (r Rules) Delete(ctx context.Context, rule string, options ...CallOption) error {
	_, err := change[struct{}](ctx, r.client, newCall("DELETE /v1/limiter/rules/{rule}", rule), "", options...)
	return err
}

// Reset returns a bucket of an adaptive rule, or all its buckets, to the configured limit, and closes their circuit breakers.
func (r Rules) Reset(ctx context.Context, rule string, request ResetRuleRequest) (*Rule, error) {
	return change[Rule](ctx, r.client, newCall("POST /v1/limiter/rules/{rule}/reset", rule).json(request), request.RequestID)
}

// Query returns one page of the rules that match.
func (r Rules) Query(ctx context.Context, search *Search) (*Page[Rule], error) {
	return page[Rule](ctx, r.finder(), search)
}

// All returns all rules that match.
func (r Rules) All(ctx context.Context, search *Search) iter.Seq2[Rule, error] {
	return all[Rule](ctx, r.finder(), search)
}

func (r Rules) finder() finder {
	return finder{client: r.client, operation: "POST /v1/limiter/rules/query"}
}

// Explain says whether an increment would pass, and why. It changes nothing.
func (r Rules) Explain(ctx context.Context, request ExplainRequest) (*Explanation, error) {
	return read[Explanation](ctx, r.client, newCall("POST /v1/limiter/explain").json(request))
}

// Check is [Client.Check] with an amount and costs for each set of key values.
func (r Rules) Check(ctx context.Context, request CheckRequest) (*CheckReply, error) {
	return change[CheckReply](ctx, r.client, newCall("POST /v1/limiter/check").json(request), request.RequestID)
}

// Check counts one request under all rate limits that apply to these sets of key values, or under none. It never waits,
// and there is nothing to release. A refusal is not an error: test Allowed. For amounts and costs, use [Rules.Check].
func (c *Client) Check(ctx context.Context, keyValues KV, more ...KV) (*CheckReply, error) {
	entries := []CheckEntry{{KeyValues: keyValues}}
	for _, other := range more {
		entries = append(entries, CheckEntry{KeyValues: other})
	}
	return c.Rules().Check(ctx, CheckRequest{Entries: entries})
}

// Overrides are the calls for the overrides of one rule.
type Overrides struct {
	client *Client
	rule   string
}

// Overrides returns the calls for the overrides of a rule, by its name or id.
func (r Rules) Overrides(rule string) Overrides { return Overrides{r.client, rule} }

// Create adds an override.
func (o Overrides) Create(ctx context.Context, request CreateOverrideRequest) (*Override, error) {
	call := newCall("POST /v1/limiter/rules/{rule}/overrides", o.rule).json(request)
	return change[Override](ctx, o.client, call, request.RequestID)
}

// Get returns an override, by its name or id.
func (o Overrides) Get(ctx context.Context, override string) (*Override, error) {
	return read[Override](ctx, o.client, newCall("GET /v1/limiter/rules/{rule}/overrides/{override}", o.rule, override))
}

// Update changes an override.
func (o Overrides) Update(
	ctx context.Context, override string, request UpdateOverrideRequest, options ...CallOption,
) (*Override, error) {
	call := newCall("PUT /v1/limiter/rules/{rule}/overrides/{override}", o.rule, override).json(request)
	return change[Override](ctx, o.client, call, request.RequestID, options...)
}

// Delete removes an override.
func (o Overrides) Delete(ctx context.Context, override string, options ...CallOption) error {
	call := newCall("DELETE /v1/limiter/rules/{rule}/overrides/{override}", o.rule, override)
	_, err := change[struct{}](ctx, o.client, call, "", options...)
	return err
}

// Query returns one page of the overrides that match.
func (o Overrides) Query(ctx context.Context, search *Search) (*Page[Override], error) {
	return page[Override](ctx, o.finder(), search)
}

// All returns all overrides that match.
func (o Overrides) All(ctx context.Context, search *Search) iter.Seq2[Override, error] {
	return all[Override](ctx, o.finder(), search)
}

func (o Overrides) finder() finder {
	return finder{o.client, "POST /v1/limiter/rules/{rule}/overrides/query", []string{o.rule}, nil}
}

// Counters are the calls for counters.
type Counters struct{ client *Client }

// Counters returns the calls for counters. [Client.Hold] is simpler, and frees its share if your program ends.
func (c *Client) Counters() Counters { return Counters{c} }

// Increment adds to a counter, if every limit allows it. If not, the error is a [LimitReachedError].
func (c Counters) Increment(ctx context.Context, request IncrementRequest) (*IncrementReply, error) {
	call := newCall("POST /v1/limiter/counters/increment").json(request).waits(request.Wait)
	return change[IncrementReply](ctx, c.client, call, request.RequestID)
}

// Decrement subtracts from a counter.
func (c Counters) Decrement(ctx context.Context, request DecrementRequest) (*Counter, error) {
	call := newCall("POST /v1/limiter/counters/decrement").json(request)
	return change[Counter](ctx, c.client, call, request.RequestID)
}

// Set sets a counter without checking any limit.
func (c Counters) Set(ctx context.Context, request SetCounterRequest) (*Counter, error) {
	return change[Counter](ctx, c.client, newCall("PUT /v1/limiter/counters").json(request), request.RequestID)
}

// Get returns one counter.
func (c Counters) Get(ctx context.Context, counter ID) (*Counter, error) {
	return read[Counter](ctx, c.client, newCall("GET /v1/limiter/counters/{counter}", string(counter)))
}

// Query returns one page of the counters that match.
func (c Counters) Query(ctx context.Context, search *Search) (*Page[Counter], error) {
	return page[Counter](ctx, c.finder(), search)
}

// All returns all counters that match.
func (c Counters) All(ctx context.Context, search *Search) iter.Seq2[Counter, error] {
	return all[Counter](ctx, c.finder(), search)
}

func (c Counters) finder() finder {
	return finder{client: c.client, operation: "POST /v1/limiter/counters/query"}
}

// Holds are the calls for holds.
type Holds struct{ client *Client }

// Holds returns the calls for holds.
func (c *Client) Holds() Holds { return Holds{c} }

// Heartbeat renews the lease of a hold.
func (h Holds) Heartbeat(ctx context.Context, request HeartbeatHoldRequest) (*RenewedReply, error) {
	call := newCall("POST /v1/limiter/holds/heartbeat").json(request)
	return change[RenewedReply](ctx, h.client, call, request.RequestID)
}

// Release releases a hold.
func (h Holds) Release(ctx context.Context, hold ID) (*ReleaseHoldReply, error) {
	return h.ReleaseWithUsage(ctx, hold, nil)
}

// ReleaseWithUsage releases a hold, and corrects rate limits and quotas by what the work has really used.
func (h Holds) ReleaseWithUsage(ctx context.Context, hold ID, used Costs) (*ReleaseHoldReply, error) {
	return h.ReleaseWith(ctx, ReleaseHoldRequest{Hold: hold, Used: used})
}

// ReleaseWith releases a hold with everything that a release can report, including a signal for adaptive limits.
func (h Holds) ReleaseWith(ctx context.Context, request ReleaseHoldRequest) (*ReleaseHoldReply, error) {
	return change[ReleaseHoldReply](ctx, h.client, newCall("POST /v1/limiter/holds/release").json(request), request.RequestID)
}
