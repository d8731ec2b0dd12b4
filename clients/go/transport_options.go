package willow

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/willow-project/willow/clients/go/internal/transport"
)

// settings are what the options of a client change.
type settings struct {
	token          *transport.Token
	tls            *tls.Config
	name           string
	http           *http.Client
	timeout        time.Duration
	attemptTimeout time.Duration
	retry          RetryPolicy
	log            *slog.Logger
	trace          func(context.Context) string
}

// An Option changes a [Client].
type Option func(*settings) error

// WithToken identifies the client by a token. It needs https, except on this machine, because others could read it on
// the way.
func WithToken(token string) Option {
	return func(s *settings) (err error) {
		s.token, err = transport.NewToken(token)
		return err
	}
}

// WithTokenFile is like [WithToken], with a token in a file. If the file changes, new calls use the new token.
func WithTokenFile(path string) Option {
	return func(s *settings) (err error) {
		s.token, err = transport.NewFileToken(path)
		return err
	}
}

// WithTLS sets the CAs that may vouch for the server, and the certificate of the client. By default, these are the CAs
// of the system, and none.
func WithTLS(config *tls.Config) Option {
	return func(s *settings) error { s.tls = config; return nil }
}

// WithName names the client. The server keeps the request ids of each name apart. So you need this only for clients
// that retry each other's requests. It has 1 to 128 visible characters.
func WithName(name string) Option {
	return func(s *settings) error { s.name = name; return nil }
}

// WithHTTPClient makes calls with a client of yours, for example one that records traces. It must not have a timeout of
// its own, because calls can wait. [WithTLS] then has no effect. Your client sees each call as a request of its own:
// calls that are ready at the same moment no longer share one.
func WithHTTPClient(client *http.Client) Option {
	return func(s *settings) error {
		if client.Timeout != 0 {
			return errors.New("the HTTP client must have no timeout of its own, because calls can wait; use WithTimeout")
		}
		s.http = client
		return nil
	}
}

// WithTimeout sets how long a call may take in all, besides the time that it asks the server to wait. The default is 30
// s. The context of a call can end it earlier.
func WithTimeout(timeout time.Duration) Option {
	return func(s *settings) error { s.timeout = timeout; return checkTimeout(timeout) }
}

// WithAttemptTimeout sets how long one of several servers may take, besides the time that a call waits. Then the client
// asks the next one. The default is 10 s. A server without a leader answers within 8 s, but a server that hangs never
// answers.
func WithAttemptTimeout(timeout time.Duration) Option {
	return func(s *settings) error { s.attemptTimeout = timeout; return checkTimeout(timeout) }
}

// checkTimeout refuses 0, which elsewhere often means that there is no limit. Here, every call would fail.
func checkTimeout(timeout time.Duration) error {
	if timeout <= 0 {
		return fmt.Errorf("a timeout must be longer than %s", timeout)
	}
	return nil
}

// WithRetryPolicy sets when calls are retried.
func WithRetryPolicy(policy RetryPolicy) Option {
	return func(s *settings) error { s.retry = policy; return nil }
}

// WithLogger sets where the client reports what no call returns, such as a worker that cannot reach the server. The
// default is [slog.Default].
func WithLogger(log *slog.Logger) Option {
	return func(s *settings) error { s.log = log; return nil }
}

// WithTrace says to which trace a call with this context belongs, as in the header traceparent of W3C Trace Context. Items
// that the call adds bring it to their workers. For OpenTelemetry, use package otelwillow.
func WithTrace(traceparent func(context.Context) string) Option {
	return func(s *settings) error { s.trace = traceparent; return nil }
}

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
