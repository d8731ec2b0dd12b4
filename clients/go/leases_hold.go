package willow

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/leases"
)

// A Hold is a share of the limits that is yours until you release it. The client renews its lease.
type Hold struct {
	client    *Client
	id        ID
	keyValues KV
	lease     *leases.Lease
	usage     usage
	signal    atomic.Pointer[SignalError]
	// Whether others need it.
	wantedBack atomic.Bool
}

// Hold counts something under all limits that apply to the key values. If there is no capacity, even after the time of
// [Wait], the error is a [LimitReachedError]. ctx is only for this call.
func (c *Client) Hold(ctx context.Context, keyValues KV, options ...HoldOption) (*Hold, error) {
	request := IncrementRequest{KeyValues: keyValues, Hold: &HoldSpec{TTL: MillisOf(leases.DefaultTTL)}}
	for _, option := range options {
		option.changeHold(&request)
	}
	request.Hold.TTL = cmp.Or(request.Hold.TTL, MillisOf(leases.DefaultTTL))
	request.Owner = cmp.Or(request.Owner, calls.ProcessName())
	return waitFor(request.Wait, ErrHoldNotFound, func(wait Millis) (*Hold, error) {
		request.Wait = wait
		return c.holdOnce(ctx, request)
	})
}

func (c *Client) holdOnce(ctx context.Context, request IncrementRequest) (*Hold, error) {
	sent := clock.Now()
	reply, err := c.Counters().Increment(ctx, request)
	if refusal := (*Error)(nil); errors.As(err, &refusal) && refusal.Code == ErrInvalidField && refusal.Field == "owner" {
		// An older server does not know who has a hold.
		request.Owner, sent = "", clock.Now()
		reply, err = c.Counters().Increment(ctx, request)
	}
	if err != nil {
		return nil, err
	}
	if reply.Hold == nil {
		return nil, &ReplyError{Server: c.core.transport.CurrentURL(), Err: errors.New("it has no hold")}
	}
	hold := &Hold{client: c, id: reply.Hold.ID, keyValues: maps.Clone(request.KeyValues)}
	beating := c.withAttemptTimeout(request.Hold.TTL.Duration() / leases.TriesPerLease)
	renew := func(ctx context.Context) (time.Duration, error) {
		reply, err := beating.Holds().Heartbeat(ctx, HeartbeatHoldRequest{Hold: hold.id})
		if err != nil {
			return 0, err
		}
		hold.wantedBack.Store(reply.WantedBack)
		return reply.ExpiresIn.Duration(), nil
	}
	renewal := leases.Renewal{Renew: renew, Calls: 1, Scheduler: &c.core.heartbeats}
	if hold.lease, err = leases.Begin(ctx, sent, reply.Hold.ExpiresIn.Duration(), renewal); err != nil {
		c.core.background.Go("release a hold", hold.end)
		return nil, err
	}
	return hold, nil
}

// ID returns the id of the hold.
func (h *Hold) ID() ID { return h.id }

// Lost is closed when the hold is lost.
func (h *Hold) Lost() <-chan struct{} { return h.lease.Lost() }

// WantedBack reports whether others need the capacity that the hold has borrowed. Then save your work and release it, because its
// lease is not renewed any longer.
func (h *Hold) WantedBack() bool { return h.wantedBack.Load() }

// ValidUntil returns until when the hold is certainly yours. The time is zero if it is lost.
func (h *Hold) ValidUntil() time.Time { return h.lease.ValidUntil() }

// Release frees its share of the limits. If ctx has ended, the client does this in the background. The error is
// [ErrHoldNotFound] if the hold was lost before.
func (h *Hold) Release(ctx context.Context) error {
	h.lease.Stop()
	err := h.end(ctx)
	if err != nil && asRefusal(err) == nil {
		h.client.core.background.Go("release a hold", h.end)
	}
	return err
}

func (h *Hold) end(ctx context.Context) error {
	plain := ReleaseHoldRequest{Hold: h.id, Used: h.usage.total()}
	request, signal := plain, h.signal.Load()
	if signal != nil {
		request.Signal, request.RetryAfter, request.SignalRule = signal.Signal, signal.retryAfter(), signal.Limit
	}
	_, err := h.client.Holds().ReleaseWith(ctx, request)
	if refusal := asRefusal(err); signal != nil && (refusesSignals(err) || refusal != nil && refusal.Field == "signal_rule") {
		h.client.core.log.Warn("willow: the server has refused a signal, so the hold is released without it", "error", err)
		_, err = h.client.Holds().ReleaseWith(ctx, plain)
	}
	return err
}

// Overloaded makes the release report [Overloaded], and returns that error. A release without a signal counts as a success.
func (h *Hold) Overloaded(retryAfter time.Duration, options ...SignalOption) error {
	return h.record(Overloaded(retryAfter, options...))
}

// Down makes the release report [Down], and returns that error.
func (h *Hold) Down(retryAfter time.Duration, options ...SignalOption) error {
	return h.record(Down(retryAfter, options...))
}

// SignalOf makes the release report what [SignalOf] returns, if anything, and returns it, too.
func (h *Hold) SignalOf(response *http.Response, err error, options ...SignalOption) error {
	return h.record(SignalOf(response, err, options...))
}

func (h *Hold) record(err error) error {
	if signal, isSignal := errors.AsType[*SignalError](err); isSignal {
		h.signal.Store(signal)
	}
	return err
}

// ReportUsage says what the work has really used, like [Item.ReportUsage]. It is sent with the release.
func (h *Hold) ReportUsage(used Costs) error { return h.usage.report(used) }

// Within returns a context for work that ends before you release the hold, like [Lock.Within].
func (h *Hold) Within(ctx context.Context) context.Context {
	held := h.client.heldResource(h.lease, "hold:"+string(h.id))
	held.Counter = h.keyValues
	return calls.WaitContextOf(ctx).Enter(ctx, held)
}
