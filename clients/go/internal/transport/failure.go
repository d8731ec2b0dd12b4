package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/willow-project/willow/clients/go/internal/policy"
)

// ErrNoResponse is published as willow.ErrNoAnswer.
var ErrNoResponse = errors.New("the server did not answer in time; the call may have taken effect")

// Errors makes the published errors, whose types belong to package willow.
type Errors interface {
	// Connection describes a try without a response of a server.
	Connection(server string, cause error) error
	// Reply describes a response that the client does not understand.
	Reply(server string, cause error) error
	// Refusal decodes the body of an error response. It returns nil if that has no error code.
	Refusal(request *Request, body []byte) *Refusal
}

// A Refusal is an error response of a server, with the fields that decide on a retry.
type Refusal struct {
	// What the caller gets.
	Err        error
	Code       string
	Status     int
	Retryable  bool
	RetryAfter time.Duration
}

// HadNoEffect reports whether it is certain that a request with this error response has changed nothing.
func HadNoEffect(code string, status int) bool { return status < 500 || code == "OVERLOADED" }

// A failure is a failed try.
type failure struct {
	err error
	// Nil unless a server has refused the request.
	refusal *Refusal
	// No server has responded, but perhaps a proxy.
	isConnection bool
	// Nothing was sent, so the call had no effect.
	isUnsent bool
	// The next try goes to another server.
	failsOver bool
	// How long a server or a proxy asks to wait.
	retryAfter time.Duration
	// The server has answered that the call still waits. It must be sent again, and keeps its position in the wait queue.
	stillWaits bool
}

// mayHaveTakenEffect reports whether the outcome of the try is unknown.
func (f *failure) mayHaveTakenEffect() bool {
	return !f.isUnsent && (f.refusal == nil || !HadNoEffect(f.refusal.Code, f.refusal.Status))
}

// isServerFault reports whether another server of the cluster may succeed.
func (f *failure) isServerFault() bool {
	if f.refusal == nil {
		return f.isConnection
	}
	switch policy.RetryKinds[f.refusal.Code] {
	case policy.RetryElsewhereOrLater, policy.RetryElsewhere, policy.RetryRestart, policy.RetryElection:
		return true
	}
	return false
}

// connectionFailure describes a try without a response.
func (t *Transport) connectionFailure(ctx context.Context, server server, err error) *failure {
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	var address *url.Error
	if errors.As(err, &address) {
		// It would duplicate the URL.
		err = address.Err
	}
	return &failure{err: t.config.Errors.Connection(server.url, err), isConnection: true, isUnsent: isDialError(err)}
}

// isDialError reports whether there was no connection on which to send the call. Perhaps the address is wrong.
func isDialError(err error) bool {
	var connection *net.OpError
	if errors.As(err, &connection) {
		return connection.Op != "read" && connection.Op != "write"
	}
	var certificate *tls.CertificateVerificationError
	return errors.As(err, &certificate) || errors.Is(err, http.ErrSchemeMismatch)
}

// responseFailure describes a response that is not a success.
func (t *Transport) responseFailure(server server, call *Request, response *http.Response, body []byte) *failure {
	if refusal := t.config.Errors.Refusal(call, body); refusal != nil {
		return &failure{err: refusal.Err, refusal: refusal, retryAfter: refusal.RetryAfter}
	}
	cause := fmt.Errorf("status %s without a Willow error code", response.Status)
	switch response.StatusCode {
	case http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout:
		// A proxy answers like this while the server behind it is away. With HTTP/2, Apache answers 500.
		seconds, _ := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16)
		return &failure{
			err: t.config.Errors.Connection(server.url, cause), isConnection: true, retryAfter: time.Duration(seconds) * time.Second,
		}
	}
	return &failure{err: t.config.Errors.Reply(server.url, cause)}
}
