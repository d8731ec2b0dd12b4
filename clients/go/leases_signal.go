package willow

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// A SignalError says that a downstream service is overloaded or down. [Overloaded], [Down] and [SignalOf] return one. If the
// function of a [Worker] returns it, the item is snoozed without counting an attempt, and its adaptive limits react.
type SignalError struct {
	Signal Signal
	// The delay that the service has asked for, or 0. The server caps it at an hour. By default, an item is snoozed for 1 s.
	RetryAfter time.Duration
	// See [ForLimit].
	Limit string
	// The error of the request, if there was one.
	Err error
}

func (e *SignalError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("the service is %s: %v", e.Signal, e.Err)
	}
	return "the service is " + string(e.Signal)
}

func (e *SignalError) Unwrap() error { return e.Err }

func (e *SignalError) retryAfter() *Millis {
	if e.RetryAfter <= 0 {
		return nil
	}
	return new(MillisOf(e.RetryAfter))
}

func (e *SignalError) with(options []SignalOption) error {
	for _, option := range options {
		option(e)
	}
	return e
}

// A SignalOption changes a signal.
type SignalOption func(*SignalError)

// ForLimit names the rule, or the shared limit of tasks, that a signal is for. The default is every adaptive one that applies.
func ForLimit(name string) SignalOption { return func(signal *SignalError) { signal.Limit = name } }

// Overloaded returns the [SignalError] that lowers adaptive limits. retryAfter is 0 if the service has named no delay.
func Overloaded(retryAfter time.Duration, options ...SignalOption) error {
	return (&SignalError{Signal: SignalOverloaded, RetryAfter: retryAfter}).with(options)
}

// Down returns the [SignalError] that, if it is repeated, opens the circuit breakers of adaptive limits.
func Down(retryAfter time.Duration, options ...SignalOption) error {
	return (&SignalError{Signal: SignalDown, RetryAfter: retryAfter}).with(options)
}

// SignalOf returns the signal for the result of [http.Client.Do], with the delay of its Retry-After header:
//
//   - [Overloaded] for the statuses 429 and 503
//   - [Down] for 502 and 504, a refused connection, an unreachable host and a failed DNS lookup
//   - nil for anything else, including other errors, so check err and the status afterwards
//
// It neither reads nor closes the body.
func SignalOf(response *http.Response, err error, options ...SignalOption) error {
	switch {
	case isUnreachable(err):
		return (&SignalError{Signal: SignalDown, Err: err}).with(options)
	case response == nil:
		return nil
	}
	switch response.StatusCode {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return Overloaded(retryAfterOf(response), options...)
	case http.StatusBadGateway, http.StatusGatewayTimeout:
		return Down(retryAfterOf(response), options...)
	}
	return nil
}

// unreachableErrors ends with WSAECONNREFUSED, WSAEHOSTUNREACH and WSAENETUNREACH, which Windows returns instead of the others.
var unreachableErrors = []syscall.Errno{syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.ENETUNREACH, 10061, 10065, 10051}

func isUnreachable(err error) bool {
	if _, isLookup := errors.AsType[*net.DNSError](err); isLookup {
		return !errors.Is(err, context.Canceled)
	}
	number, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains(unreachableErrors, number)
}

// retryAfterOf reads seconds or an HTTP date. It returns 0 for a past date, and for anything else.
func retryAfterOf(response *http.Response) time.Duration {
	// A Duration overflows after 292 years.
	const maxSeconds = 1e9
	text := strings.TrimSpace(response.Header.Get("Retry-After"))
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && strings.Trim(text, "0123456789.") == "" {
		return time.Duration(min(seconds, maxSeconds) * float64(time.Second))
	}
	if date, err := http.ParseTime(text); err == nil {
		return max(time.Until(date), 0)
	}
	return 0
}

// refusesSignals reports whether an older server, or a cluster during an upgrade, may have rejected a request for its signal.
func refusesSignals(err error) bool {
	if refusal := asRefusal(err); refusal != nil && refusal.Code == ErrInvalidField {
		return strings.HasSuffix(refusal.Field, "signal") || strings.HasSuffix(refusal.Field, "retry_after_ms")
	}
	return errors.Is(err, ErrChangePending)
}
