package calls

import (
	"bytes"
	"context"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/willow-project/willow/clients/go/internal/transport"
	"github.com/willow-project/willow/clients/go/internal/values"
)

// A call that waits tells the server within which work it runs, so that the server can follow chains and refuse deadlocks.
// A wrong claim would let the server refuse a call that could succeed. So whatever is in doubt is left out.

// maxNames is how many names the server reads from the header. Of a longer list, the innermost count.
const maxNames = 16

const idPattern = `[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`

var namePattern = regexp.MustCompile(`^((item|hold):` + idPattern + `|lock:` + idPattern + `:[0-9]{1,19}:[0-9a-f]{8})$`)

// inherited names what the commands around this program hold, such as "willow lock run".
var inherited = parseNames(os.Getenv("WILLOW_WITHIN"))

// parseNames returns the parts of a list with commas. If one of them is not valid, the server would refuse each call.
// Then none of them counts.
func parseNames(text string) []string {
	var names []string
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); namePattern.MatchString(part) {
			names = append(names, part)
		} else if part != "" {
			return nil
		}
	}
	return names
}

// A HeldResource is an item, a lock or a hold that is released only after the work within it has ended.
type HeldResource struct {
	// Where it is held.
	Transport *transport.Transport
	Space     string
	// Ends when it is released or lost.
	Held context.Context
	// Its names in the header Willow-Within.
	Names []string
	// The key values of its locks.
	Locks []map[string]any
	// The key values with which it counts under limits.
	Counter map[string]any
	// The code that has the context may go on after the release.
	IsInDoubt bool
}

// HasLock reports whether the resource is the lock with these key values.
func (r HeldResource) HasLock(wanted map[string]any) bool {
	isSame := func(lock map[string]any) bool {
		return len(lock) == len(wanted) && PairsInCommon(lock, wanted) == len(lock)
	}
	return slices.ContainsFunc(r.Locks, isSame)
}

// A WaitContext has the resources within which code runs, the outermost first. It never changes.
type WaitContext struct {
	inherited []string
	resources []HeldResource
	// Of the context to which this was added.
	done <-chan struct{}
}

type waitContextKey struct{}

// WaitContextOf returns what a context is within now.
//
// The context of work ends before its lock is given back, and so do all calls with it. But [context.WithoutCancel] keeps
// the values of a context. What it returns never ends, so that case is clear. If a context has an end of its own, such
// as a timeout, the client cannot tell whether it also ends with the work.
func WaitContextOf(ctx context.Context) WaitContext {
	found, isFound := ctx.Value(waitContextKey{}).(WaitContext)
	if !isFound {
		found.inherited = inherited
	}
	current := WaitContext{inherited: found.inherited, done: ctx.Done()}
	hasOtherEnd := current.done != found.done
	if hasOtherEnd && current.done == nil {
		return current
	}
	for _, resource := range found.resources {
		if resource.Held.Err() == nil {
			resource.IsInDoubt = resource.IsInDoubt || hasOtherEnd
			current.resources = append(current.resources, resource)
		}
	}
	return current
}

// Enter returns a context that is within these resources and further ones. ctx must end if the context of w does.
func (w WaitContext) Enter(ctx context.Context, inner ...HeldResource) context.Context {
	w.resources, w.done = append(slices.Clip(w.resources), inner...), ctx.Done()
	return context.WithValue(ctx, waitContextKey{}, w)
}

// Inherited returns only what the commands around this program hold.
func (w WaitContext) Inherited() WaitContext { return WaitContext{inherited: w.inherited} }

// Header returns the value of Willow-Within, with the resources that count.
func (w WaitContext) Header(counts func(HeldResource) bool) string {
	all := slices.Clone(w.inherited)
	for _, resource := range w.resources {
		if counts(resource) {
			all = append(all, resource.Names...)
		}
	}
	return strings.Join(all[max(len(all)-maxNames, 0):], ",")
}

// PairsInCommon counts the keys that have the same value in both.
func PairsInCommon(some, others map[string]any) (count int) {
	for key, value := range some {
		if other, isThere := others[key]; isThere {
			one, _ := values.Encode(value)
			if another, _ := values.Encode(other); bytes.Equal(one, another) {
				count++
			}
		}
	}
	return count
}
