package willow

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/willow-project/willow/clients/go/internal/wait"
)

// A RetryPolicy says when a call is repeated: only if the error may be temporary, and never if the repeat could do the
// work twice. Before each repeat, the client waits a random time up to a bound that doubles, or as long as the server
// asks for. See M. Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog, 2015. With several servers, it
// tries each once before it waits. Then the shortest time counts that one of them has asked for.
type RetryPolicy struct {
	// Total number of tries. With 1, the client never repeats a call.
	Attempts int
	// Longest first delay.
	BaseDelay time.Duration
	// Longest delay. If all servers ask for a longer one, the call fails.
	MaxDelay time.Duration
	// How long a call is repeated while the cluster has no leader, or while one of several servers cannot be reached. The
	// number of tries does not matter then. Elections take about a second, and a few seconds if a machine is cut off.
	//
	// A call that waits in line is repeated until its wait ends.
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
	// quietTime: if a call that waits breaks after this time, it was not in trouble before. Somebody on the way ends long
	// calls. Servers without a leader answer within 8 s.
	quietTime = 9 * time.Second
	// linePause is the longest pause between two tries of a call in line. Servers keep its place for 15 s, but others go
	// first in the meantime.
	linePause = 2 * time.Second
	// longTrouble is longer than a server needs to restart.
	longTrouble = 15 * time.Second
)

// trouble is what has happened to a call since it was last in line without trouble.
type trouble struct {
	// How many tries have failed.
	tries int
	since time.Time
	// Whether the call waits, and a server has had it. So it has a place in line, and to give up would lose this place.
	isInLine bool
	// Whether somebody has been told that the trouble lasts.
	isReported bool
	// The shortest time that a server of this round has asked for.
	shortest time.Duration
}

// send sends a call until it succeeds, fails with an error that a repeat cannot fix, or has used all tries.
// isRepeatable says whether a repeat is safe if the first try may have taken effect.
func (c *Client) send(ctx context.Context, call *call, isRepeatable bool) ([]byte, error) {
	if call.err != nil {
		return nil, call.err
	}
	servers, isWait := len(c.core.servers), call.wait > 0
	// The cluster remembers a waiting call, so it can continue on another server. The body must stay the same, because
	// the server recognizes the repeat by it. Only the client's own time limit becomes shorter.
	began, total := time.Now(), add(c.core.timeout, call.wait)
	trouble := trouble{since: began, isInLine: call.isInLine}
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
		trouble.isInLine = trouble.isInLine || isWait && !failed.isUnsent
		if failed.stillWaits || trouble.isInLine && time.Since(sent) > quietTime {
			trouble.tries, trouble.since, trouble.isReported = 0, time.Now(), false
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
		trouble.tries++
		delay, isWorthIt := c.core.retry.next(failed, &trouble, servers, isRepeatable)
		if !isWorthIt || time.Since(began)+delay >= total {
			if received != nil && failed.isUnsent {
				return nil, received
			}
			return nil, failed.err
		}
		if trouble.isInLine && !trouble.isReported && time.Since(trouble.since) > longTrouble {
			trouble.isReported = true
			c.core.log.Warn("willow: a waiting request keeps failing; retrying", "error", failed.err)
		}
		isRoundOver := trouble.tries%servers == 0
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
func (p RetryPolicy) next(failed *failure, trouble *trouble, servers int, isRepeatable bool) (time.Duration, bool) {
	rounds := (trouble.tries + servers - 1) / servers
	mayRepeat, longest := rounds < p.Attempts, p.MaxDelay
	if trouble.isInLine {
		// Older servers say nothing until the wait ends, which is no failure.
		mayRepeat = p.Attempts > 1 || errors.Is(failed.err, ErrNoAnswer)
		longest = min(longest, linePause)
	} else if isFailOver(failed, servers > 1) {
		// A server may hold such a call for a while, so counting tries would take several times as long.
		mayRepeat = p.Attempts > 1 && time.Since(trouble.since) < p.Patience
	}
	if !mayRepeat || !isWorthIt(failed, isRepeatable, trouble.isInLine) {
		return 0, false
	}
	asked := failed.retryAfter
	if failed.goesElsewhere {
		// What this server asks for does not matter to the next one.
		if trouble.tries%servers != 1 {
			asked = min(asked, trouble.shortest)
		}
		trouble.shortest = asked
		if trouble.tries%servers != 0 {
			return 0, true
		}
	}
	if asked > longest && !trouble.isInLine {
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
func isWorthIt(failed *failure, isRepeatable, isInLine bool) bool {
	if refusal := asRefusal(failed.err); refusal != nil {
		// Such a server did nothing and never will, but another server may.
		isElsewhere := retryKinds[refusal.Code] == retryElsewhere && failed.goesElsewhere
		return isElsewhere || mayAskAgain(refusal, isRepeatable)
	}
	return mayReconnect(failed, isRepeatable, isInLine)
}

// mayAskAgain reports whether the server may give another answer to a repeat.
func mayAskAgain(refusal *Error, isRepeatable bool) bool {
	kind, isKnown := retryKinds[refusal.Code]
	switch {
	case refusal.Code == ErrOutcomeUnknown:
		// The server does not know whether the call took effect, or that some calls are safe to repeat without a
		// request id.
		return isRepeatable
	case isKnown:
		return refusal.Retryable && kind != retryByCaller
	default:
		// A code of a newer server. The error says whether a retry may help, but not on which server.
		return refusal.Retryable && (refusal.Status == 429 || refusal.Status == 503)
	}
}

func mayReconnect(failed *failure, isRepeatable, isInLine bool) bool {
	var broken *ConnectionError
	if !errors.As(failed.err, &broken) {
		return false
	}
	if errors.Is(broken, ErrNoAnswer) {
		// With a single server, the caller's own time limit has passed. With several, it may be that only this one
		// hangs. And a server that does not know of parts ends a wait at its end.
		return isRepeatable && (failed.goesElsewhere || isInLine)
	}
	return isRepeatable || failed.isUnsent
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
