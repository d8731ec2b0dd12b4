package willow

import (
	"errors"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/leases"
)

// ErrLeaseLost means that another client may have the lock, the hold or the item now, or has cancelled the item. It is
// the cause of the context of such work.
var ErrLeaseLost = leases.ErrLost

// isTransient reports whether to retry a heartbeat. This does no harm, so try again if it is unknown whether this
// one worked. If the token has ended, there may soon be a new one in its file.
func isTransient(err error) bool {
	return Retryable(err) || errors.Is(err, ErrNoAnswer) || errors.Is(err, ErrOutcomeUnknown) ||
		errors.Is(err, ErrUnauthenticated)
}

// waitFor takes something, and waits for it for at most this time. ended is the error if it is taken, but its lease has
// ended.
//
// This happens if the program was suspended while it was first in the wait queue, for example because its machine slept. Then it
// waits again for the rest of the time.
func waitFor[T any](wait Millis, ended Code, take func(wait Millis) (*T, error)) (*T, error) {
	began, left := clock.Now(), wait
	for {
		taken, err := take(left)
		if left == 0 || !errors.Is(err, ended) {
			return taken, err
		}
		left = MillisOf(max(wait.Duration()-began.Age(), 0))
	}
}

// heldResource describes a lease of this client for the calls that wait within it.
func (c *Client) heldResource(lease *leases.Lease, names ...string) calls.HeldResource {
	return calls.HeldResource{Transport: c.core.transport, Space: c.space, Held: lease.Running(), Names: names}
}
