package willow

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

// A call that waits tells the server within which work it runs, so that the server can follow chains and refuse deadlocks.
// A wrong claim would let the server refuse a call that could succeed. So whatever is in doubt is left out.

// mostHoldings is how many holdings the server reads. Of a longer list, the innermost count.
const mostHoldings = 16

const idPattern = `[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`

var holdingPattern = regexp.MustCompile(`^((item|hold):` + idPattern + `|lock:` + idPattern + `:[0-9]{1,19}:[0-9a-f]{8})$`)

// ofProgram is what the commands around this program have, such as "willow lock run".
var ofProgram = readHoldings(os.Getenv("WILLOW_WITHIN"))

// readHoldings returns the parts of a list with commas. If one of them is no holding, the server would refuse each call.
// Then none of them counts.
func readHoldings(text string) []string {
	var holdings []string
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); holdingPattern.MatchString(part) {
			holdings = append(holdings, part)
		} else if part != "" {
			return nil
		}
	}
	return holdings
}

// A scope is work that ends before its item, lock or hold is given back.
type scope struct {
	client *Client
	lease  *lease
	// Its names in the header.
	holdings []string
	// The key values of its locks.
	locks []KV
	// The key values with which it counts under limits.
	counter KV
	// The code that has the context may go on after this work.
	isInDoubt bool
}

// surroundings is what code runs within, the outermost first. It never changes.
type surroundings struct {
	ofProgram []string
	scopes    []scope
	// Of the context to which this was added.
	done <-chan struct{}
}

type surroundingsKey struct{}

// surroundingsOf returns what a context is within now.
//
// The context of work ends before its lock is given back, and so do all calls with it. But [context.WithoutCancel] keeps
// the values of a context. What it returns never ends, so that case is clear. If a context has an end of its own, such
// as a timeout, the client cannot tell whether it also ends with the work.
func surroundingsOf(ctx context.Context) surroundings {
	found, isFound := ctx.Value(surroundingsKey{}).(surroundings)
	if !isFound {
		found.ofProgram = ofProgram
	}
	current := surroundings{ofProgram: found.ofProgram, done: ctx.Done()}
	hasOtherEnd := current.done != found.done
	if hasOtherEnd && current.done == nil {
		return current
	}
	for _, scope := range found.scopes {
		if scope.lease.running.Err() == nil {
			scope.isInDoubt = scope.isInDoubt || hasOtherEnd
			current.scopes = append(current.scopes, scope)
		}
	}
	return current
}

// enter returns a context that is within these surroundings and one more scope. ctx must end if theirs does.
func (s surroundings) enter(ctx context.Context, inner scope) context.Context {
	s.scopes, s.done = append(slices.Clip(s.scopes), inner), ctx.Done()
	return context.WithValue(ctx, surroundingsKey{}, s)
}

// text names the scopes that count.
func (s surroundings) text(counts func(scope) bool) string {
	all := slices.Clone(s.ofProgram)
	for _, scope := range s.scopes {
		if counts(scope) {
			all = append(all, scope.holdings...)
		}
	}
	return strings.Join(all[max(len(all)-mostHoldings, 0):], ",")
}

// Within returns a context for work that ends before you release the lock. If this work waits for a lock or a limit, the
// server shows this in chains, and refuses a wait that would deadlock. The work of [Client.WithLock] is within its
// lock already.
func (l *Lock) Within(ctx context.Context) context.Context {
	return surroundingsOf(ctx).enter(ctx, l.scope())
}

func (l *Lock) scope() scope {
	inner := scope{client: l.client, lease: l.lease, locks: l.keyValues}
	sessionEnd := l.session[max(len(l.session)-8, 0):]
	for _, grant := range l.grants {
		inner.holdings = append(inner.holdings, fmt.Sprintf("lock:%s:%d:%s", grant.Lock, grant.Token, string(sessionEnd)))
	}
	return inner
}

// Within returns a context for work that ends before you release the hold, like [Lock.Within].
func (h *Hold) Within(ctx context.Context) context.Context {
	inner := scope{client: h.client, lease: h.lease, holdings: []string{"hold:" + string(h.id)}, counter: h.keyValues}
	return surroundingsOf(ctx).enter(ctx, inner)
}

// workingOn returns the context of the work on items. This work can outlive the context of its worker, so the scopes of
// that one do not count.
func workingOn(ctx context.Context, client *Client, items ...*Item) context.Context {
	inner := surroundings{ofProgram: surroundingsOf(ctx).ofProgram, done: ctx.Done()}
	for _, item := range items {
		holdings := []string{"item:" + string(item.Item)}
		inner.scopes = append(inner.scopes, scope{client: client, lease: item.lease, holdings: holdings, counter: maps.Clone(item.KeyValues)})
	}
	return context.WithValue(ctx, surroundingsKey{}, inner)
}

// Outside returns a context that is within no item, lock or hold. Use it for work that goes on in the background. It
// still ends with ctx, unless you also use [context.WithoutCancel].
func Outside(ctx context.Context) context.Context {
	return context.WithValue(ctx, surroundingsKey{}, surroundings{})
}

// WithinText returns what a context is within. If you wait for a child process, give it this in WILLOW_WITHIN.
func WithinText(ctx context.Context) string {
	return surroundingsOf(ctx).text(func(scope) bool { return true })
}

// within returns the header Willow-Within for a call that waits.
func (c *Client) within(ctx context.Context, call *call) string {
	var needs func(scope) bool
	switch request := call.request.(type) {
	case AcquireRequest:
		wanted := append([]LockSpec{{KeyValues: request.KeyValues}}, request.Locks...)
		needs = func(s scope) bool {
			return slices.ContainsFunc(wanted, func(spec LockSpec) bool { return s.hasLock(spec.KeyValues) })
		}
	case IncrementRequest:
		needs = func(s scope) bool { return pairsInCommon(s.counter, request.KeyValues) > 0 }
	default:
		if !call.isForResult {
			return ""
		}
		// The server reports a deadlock of this call, but never refuses it.
		needs = func(scope) bool { return false }
	}
	// If a call in doubt needs what the work has, it may be meant to run after the work.
	return surroundingsOf(ctx).text(func(s scope) bool { return c.hasSpaceOf(s.client) && !(s.isInDoubt && needs(s)) })
}

// hasSpaceOf reports whether both call the same space. The id of a hold is a secret, which no other server may get.
func (c *Client) hasSpaceOf(other *Client) bool {
	isShared := func(own server) bool {
		return slices.ContainsFunc(other.core.servers, func(server server) bool { return server.url == own.url })
	}
	return c.space == other.space && slices.ContainsFunc(c.core.servers, isShared)
}

func (s scope) hasLock(wanted KV) bool {
	isSame := func(lock KV) bool { return len(lock) == len(wanted) && pairsInCommon(lock, wanted) == len(lock) }
	return slices.ContainsFunc(s.locks, isSame)
}

// pairsInCommon counts the keys that have the same value in both.
func pairsInCommon(some, others KV) (count int) {
	for key, value := range some {
		if other, isThere := others[key]; isThere {
			one, _ := encodeValue(value)
			if another, _ := encodeValue(other); bytes.Equal(one, another) {
				count++
			}
		}
	}
	return count
}
