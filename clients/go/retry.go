package willow

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/willow-project/willow/clients/go/internal/wait"
)

// A RetryPolicy says when a call is retried: only if the error may be temporary, and never if the retry could do the
// work twice. Before each retry, the client waits a random time up to a bound that doubles, or as long as the server
// asks for. See M. Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog, 2015. With several servers, it
// tries each once before it waits. Then the shortest time counts that one of them has asked for.
type RetryPolicy struct {
	// Total number of tries. With 1, the client never retries a call.
	Attempts int
	// Longest first delay.
	BaseDelay time.Duration
	// Longest delay. If all servers ask for a longer one, the call fails.
	MaxDelay time.Duration
	// How long a call is retried while the cluster has no leader, or while one of several servers cannot be reached. The
	// number of tries does not matter then. Elections take about a second, and a few seconds if a machine is cut off.
	//
	// A waiting call is retried until its wait ends.
	Patience time.Duration
}

// DefaultRetryPolicy is the policy of clients without another one.
var DefaultRetryPolicy = RetryPolicy{
	Attempts: 5, BaseDelay: 50 * time.Millisecond, MaxDelay: 2 * time.Second, Patience: 15 * time.Second,
}

const (
	// waitPart: a wait can take days, but consists of calls that take so long. So proxies do not end them, and the client
	// notices if a server is gone.
	waitPart = 25 * time.Second
	// waitPause is the shortest time between two calls of the same wait, in case a server says at once that the call still
	// waits.
	waitPause = 100 * time.Millisecond
	// quietTime: if a call that waits breaks after this time, it was not in trouble before. A proxy ends long
	// calls. Servers without a leader answer within 8 s.
	quietTime = 9 * time.Second
	// queuedPause is the longest pause between two tries of a waiting call. Servers keep its position for 15 s, but others go
	// first in the meantime.
	queuedPause = 2 * time.Second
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

// send sends a call until it succeeds, fails with an error that a retry cannot fix, or has used all tries.
// isIdempotent says whether a retry is safe if the first try may have taken effect.
func (c *Client) send(ctx context.Context, call *call, isIdempotent bool) ([]byte, error) {
	if call.err != nil {
		return nil, call.err
	}
	servers, isWait := len(c.core.servers), call.wait > 0
	// The cluster remembers a waiting call, so it can continue on another server. The body must stay the same, because
	// the server recognizes the retry by it. Only the client's own time limit becomes shorter.
	began, total := time.Now(), add(c.core.timeout, call.wait)
	state := retryState{since: began, isQueued: call.isQueued}
	// The last error of a server that received the call. It says more than that another server is down.
	var received error
	for {
		sent, limit := time.Now(), total-time.Since(began)
		if servers > 1 || isWait {
			limit = min(limit, add(c.attemptTimeout, min(call.wait, c.core.waitPart)))
		}
		body, failed := c.attempt(ctx, call, limit)
		if failed == nil {
			c.core.isKnown.Store(true)
			return body, nil
		}
		state.isQueued = state.isQueued || isWait && !failed.isUnsent
		if failed.stillWaits || state.isQueued && time.Since(sent) > quietTime {
			state.tries, state.since, state.isReported = 0, time.Now(), false
		}
		if failed.stillWaits {
			call.hasLostAnswer = false
			if err := sleep(ctx, waitPause-time.Since(sent)); err != nil {
				return nil, err
			}
			continue
		}
		call.hasLostAnswer = call.hasLostAnswer || !failed.isUnsent && !isAnswered(failed.err)
		if ctx.Err() != nil {
			return nil, ended(ctx)
		}
		state.tries++
		delay, isWorthIt := c.core.retry.next(failed, &state, servers, isIdempotent)
		if !isWorthIt || time.Since(began)+delay >= total {
			if received != nil && failed.isUnsent {
				return nil, received
			}
			return nil, failed.err
		}
		if state.isQueued && !state.isReported && time.Since(state.since) > longOutage {
			state.isReported = true
			c.core.log.Warn("willow: a waiting request keeps failing; retrying", "error", failed.err)
		}
		isRoundOver := state.tries%servers == 0
		if isRoundOver || !failed.goesElsewhere {
			if err := sleep(ctx, delay); err != nil {
				return nil, err
			}
		}
		if !failed.isUnsent {
			received = failed.err
		}
	}
}

// next returns how long to wait before the next try, and whether there should be one.
func (p RetryPolicy) next(failed *failure, state *retryState, servers int, isIdempotent bool) (time.Duration, bool) {
	rounds := (state.tries + servers - 1) / servers
	mayRetry, longest := rounds < p.Attempts, p.MaxDelay
	if state.isQueued {
		// Older servers say nothing until the wait ends, which is not a failure.
		mayRetry = p.Attempts > 1 || errors.Is(failed.err, ErrNoAnswer)
		longest = min(longest, queuedPause)
	} else if isFailOver(failed, servers > 1) {
		// A server may hold such a call for a while, so counting tries would take several times as long.
		mayRetry = p.Attempts > 1 && time.Since(state.since) < p.Patience
	}
	if !mayRetry || !isWorthIt(failed, isIdempotent, state.isQueued) {
		return 0, false
	}
	asked := failed.retryAfter
	if failed.goesElsewhere {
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

// isFailOver reports whether this error is normal while the leader of a cluster changes. A single server may be gone for
// good, and a person may be waiting for the result.
func isFailOver(failed *failure, isCluster bool) bool {
	if refusal := asRefusal(failed.err); refusal != nil {
		switch retryKinds[refusal.Code] {
		case retryElection:
			return true
		case retryRestart, retryElsewhere:
			return isCluster
		}
		return false
	}
	var broken *ConnectionError
	return isCluster && errors.As(failed.err, &broken)
}

// isWorthIt reports whether another try may have another result.
func isWorthIt(failed *failure, isIdempotent, isQueued bool) bool {
	if refusal := asRefusal(failed.err); refusal != nil {
		// Such a server did nothing and never will, but another server may.
		isElsewhere := retryKinds[refusal.Code] == retryElsewhere && failed.goesElsewhere
		return isElsewhere || mayAskAgain(refusal, isIdempotent)
	}
	return mayReconnect(failed, isIdempotent, isQueued)
}

// mayAskAgain reports whether the server may give another response to a retry.
func mayAskAgain(refusal *Error, isIdempotent bool) bool {
	kind, isKnown := retryKinds[refusal.Code]
	switch {
	case refusal.Code == ErrOutcomeUnknown:
		// The server does not know whether the call took effect, or that some calls are safe to retry without a
		// request id.
		return isIdempotent
	case isKnown:
		return refusal.Retryable && kind != retryByCaller
	default:
		// A code of a newer server. The error says whether a retry may help, but not on which server.
		return refusal.Retryable && (refusal.Status == 429 || refusal.Status == 503)
	}
}

func mayReconnect(failed *failure, isIdempotent, isQueued bool) bool {
	var broken *ConnectionError
	if !errors.As(failed.err, &broken) {
		return false
	}
	if errors.Is(broken, ErrNoAnswer) {
		// With a single server, the caller's own time limit has passed. With several, it may be that only this one
		// hangs. And a server that does not know of parts ends a wait at its end.
		return isIdempotent && (failed.goesElsewhere || isQueued)
	}
	return isIdempotent || failed.isUnsent
}

// sleep waits, or returns why the context has ended.
func sleep(ctx context.Context, duration time.Duration) error {
	if wait.For(ctx.Done(), duration) {
		return ended(ctx)
	}
	return nil
}

// ended says that a context has ended, and why.
func ended(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if err == cause {
		return err
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// add adds durations. The longest duration stands for all longer ones.
func add(a, b time.Duration) time.Duration {
	if sum := a + b; sum >= a {
		return sum
	}
	return 1<<63 - 1
}
