package transport

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/policy"
)

// RetryPolicy has the fields of willow.RetryPolicy, which explains them.
type RetryPolicy struct {
	Attempts  int
	BaseDelay time.Duration
	MaxDelay  time.Duration
	Patience  time.Duration
}

const (
	// DefaultWaitPart: a wait can take days, but consists of calls that take so long. So proxies do not end them, and the client
	// notices if a server is gone.
	DefaultWaitPart = 25 * time.Second
	// MinWaitInterval is the shortest time between two calls of the same wait, in case a server says at once that the call still
	// waits.
	MinWaitInterval = 100 * time.Millisecond
	// healthyTime: if a call that waits breaks after this time, it was not in trouble before. A proxy ends long
	// calls. Servers without a leader answer within 8 s.
	healthyTime = 9 * time.Second
	// MaxQueuedDelay is the longest pause between two tries of a waiting call. Servers keep its position for 15 s, but others go
	// first in the meantime.
	MaxQueuedDelay = 2 * time.Second
	// longOutage is longer than a server needs to restart.
	longOutage = 15 * time.Second
)

// retryState is what has happened to a call since it was last waiting without errors.
type retryState struct {
	// How many tries have failed.
	tries int
	since time.Time
	// Whether the call waits, and a server has had it. So it has a position in the wait queue, and to give up would lose this position.
	isQueued bool
	// Whether the client has warned that the failures continue.
	isReported bool
	// The shortest time that a server of this round has asked for.
	shortest time.Duration
}

// Send sends a call until it succeeds, fails with an error that a retry cannot fix, or has used all tries.
// A retry must be safe even if an earlier try has taken effect, so a change needs a request id.
func (t *Transport) Send(ctx context.Context, call *Request) ([]byte, error) {
	servers, isWait := len(t.servers), call.Wait > 0
	// The cluster remembers a waiting call, so it can continue on another server. The body must stay the same, because
	// the server recognizes the retry by it. Only the client's own time limit becomes shorter.
	began, total := time.Now(), clock.Add(t.config.Timeout, call.Wait)
	state := retryState{since: began, isQueued: call.IsQueued}
	// The last error of a server that received the call. It says more than that another server is down.
	var received error
	for {
		sent, limit := time.Now(), total-time.Since(began)
		if servers > 1 || isWait {
			limit = min(limit, clock.Add(call.AttemptTimeout, min(call.Wait, t.WaitPart)))
		}
		body, failed := t.attempt(ctx, t.serverFor(call), call, limit)
		if failed == nil {
			t.hasConnected.Store(true)
			return body, nil
		}
		state.isQueued = state.isQueued || isWait && !failed.isUnsent
		if failed.stillWaits || state.isQueued && time.Since(sent) > healthyTime {
			state.tries, state.since, state.isReported = 0, time.Now(), false
		}
		if failed.stillWaits {
			call.HasLostResponse = false
			if err := clock.Sleep(ctx, MinWaitInterval-time.Since(sent)); err != nil {
				// The wait goes on at the server, which may grant it at any time.
				call.HasLostResponse = true
				return nil, err
			}
			continue
		}
		call.HasLostResponse = call.HasLostResponse || failed.mayHaveTakenEffect()
		if ctx.Err() != nil {
			return nil, clock.ContextError(ctx)
		}
		state.tries++
		delay, mayRetry := t.config.Retry.next(failed, &state, servers)
		if !mayRetry || time.Since(began)+delay >= total {
			if received != nil && failed.isUnsent {
				return nil, received
			}
			return nil, failed.err
		}
		if state.isQueued && !state.isReported && time.Since(state.since) > longOutage {
			state.isReported = true
			t.config.Log.Warn("willow: a waiting request keeps failing; retrying", "error", failed.err)
		}
		isRoundOver := state.tries%servers == 0
		if isRoundOver || !failed.failsOver {
			if err := clock.Sleep(ctx, delay); err != nil {
				return nil, err
			}
		}
		if !failed.isUnsent {
			received = failed.err
		}
	}
}

// next returns how long to wait before the next try, and whether there should be one.
func (p RetryPolicy) next(failed *failure, state *retryState, servers int) (time.Duration, bool) {
	rounds := (state.tries + servers - 1) / servers
	mayRetry, longest := rounds < p.Attempts, p.MaxDelay
	if state.isQueued {
		// Older servers say nothing until the wait ends, which is not a failure.
		mayRetry = p.Attempts > 1 || errors.Is(failed.err, ErrNoResponse)
		longest = min(longest, MaxQueuedDelay)
	} else if failed.isLeaderChange(servers > 1) {
		// A server may hold such a call for a while, so counting tries would take several times as long.
		mayRetry = p.Attempts > 1 && time.Since(state.since) < p.Patience
	}
	if !mayRetry || !failed.isRetryable(state.isQueued) {
		return 0, false
	}
	asked := failed.retryAfter
	if failed.failsOver {
		// What this server asks for does not matter to the next one.
		if state.tries%servers != 1 {
			asked = min(asked, state.shortest)
		}
		state.shortest = asked
		if state.tries%servers != 0 {
			return 0, true
		}
	}
	if asked > longest && !state.isQueued {
		return 0, false
	}
	bound := min(p.BaseDelay<<min(rounds-1, 16), longest)
	return max(min(asked, longest), time.Duration(rand.Float64()*float64(bound))), true
}

// isLeaderChange reports whether this failure is normal while the leader of a cluster changes. A single server may be gone for
// good, and a person may be waiting for the result.
func (f *failure) isLeaderChange(isCluster bool) bool {
	if f.refusal == nil {
		return isCluster && f.isConnection
	}
	switch policy.RetryKinds[f.refusal.Code] {
	case policy.RetryElection:
		return true
	case policy.RetryRestart, policy.RetryElsewhere:
		return isCluster
	}
	return false
}

// isRetryable reports whether another try may have another result.
func (f *failure) isRetryable(isQueued bool) bool {
	if f.refusal != nil {
		// Such a server did nothing and never will, but another server may.
		isElsewhere := policy.RetryKinds[f.refusal.Code] == policy.RetryElsewhere && f.failsOver
		return isElsewhere || f.refusal.isTransient()
	}
	if f.isConnection && errors.Is(f.err, ErrNoResponse) {
		// With a single server, the caller's own time limit has passed. With several, it may be that only this one
		// hangs. And a server that does not know of parts ends a wait at its end.
		return f.failsOver || isQueued
	}
	return f.isConnection
}

// isTransient reports whether the server may give another response to a retry.
func (r *Refusal) isTransient() bool {
	kind, isKnown := policy.RetryKinds[r.Code]
	switch {
	case r.Code == "OUTCOME_UNKNOWN":
		// The server does not know whether the call took effect, or that some calls are safe to retry without a
		// request id.
		return true
	case isKnown:
		return r.Retryable && kind != policy.RetryByCaller
	default:
		// A code of a newer server. The error says whether a retry may help, but not on which server.
		return r.Retryable && (r.Status == 429 || r.Status == 503)
	}
}
