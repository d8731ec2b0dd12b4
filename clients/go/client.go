package willow

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"
)

// A Client calls one server, or several servers of one cluster. It is safe for use by several goroutines, and shares
// its connections between them.
//
// With several servers, it uses one until that one fails: no connection, no response, or an error that another server may
// not have. Then it continues with the next server and the same request id. So nothing is done twice, and a waiting
// call keeps its position in the wait queue.
type Client struct {
	core *core
	// The space, or empty for the default one.
	space string
	// Whether reads may be out of date.
	isStale bool
	// Longest time for one server, besides the time that a call waits.
	attemptTimeout time.Duration
}

// settings are what the options of a client change.
type settings struct {
	token          *authorization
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
		s.token, err = newAuthorization(func() (string, error) { return token, nil }, false)
		return err
	}
}

// WithTokenFile is like [WithToken], with a token in a file. If the file changes, new calls use the new token.
func WithTokenFile(path string) Option {
	return func(s *settings) (err error) {
		s.token, err = newAuthorization(readFile(path), true)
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

// New makes a client of the server at https://host:port (or http://host:port without TLS), or of several servers,
// separated by commas. It does not connect yet.
func New(servers string, options ...Option) (*Client, error) {
	settings := settings{
		timeout: 30 * time.Second, attemptTimeout: 10 * time.Second, retry: DefaultRetryPolicy, log: slog.Default(),
	}
	for _, option := range options {
		if err := option(&settings); err != nil {
			return nil, err
		}
	}
	core, err := newCore(servers, settings)
	if err != nil {
		return nil, err
	}
	return &Client{core: core, attemptTimeout: settings.attemptTimeout}, nil
}

// Space returns a client of another space, with the same connections. "-" stands for all spaces: then only queries of
// locks, rules, counters and queues work, and each result says in which space it is.
func (c *Client) Space(name string) *Client {
	other := *c
	other.space = name
	return &other
}

// Stale returns a client whose reads may be out of date, with the same connections. They never wait for other nodes.
func (c *Client) Stale() *Client {
	other := *c
	other.isStale = true
	return &other
}

// withAttemptTimeout returns a client that gives each server at most this time. Heartbeats need it: they must find a
// working server before the lease ends.
func (c *Client) withAttemptTimeout(limit time.Duration) *Client {
	other := *c
	other.attemptTimeout = min(limit, c.attemptTimeout)
	return &other
}

// Close waits until the client has given back what cancelled calls may have been granted, and closes its idle
// connections. This takes at most 15 s. It releases no locks that you hold.
func (c *Client) Close() error {
	c.core.background.wait(cancelPatience)
	c.core.http.CloseIdleConnections()
	for _, server := range c.core.servers {
		if server.pool != nil {
			server.pool.CloseIdle()
		}
	}
	return nil
}

// A CallOption changes one call.
type CallOption func(*call)

// IfRevision lets a change fail with [ErrRevisionMismatch] if the resource has another revision now.
func IfRevision(revision uint64) CallOption {
	return func(call *call) { call.ifMatch = fmt.Sprintf("%q", fmt.Sprint(revision)) }
}

// ask sends a read, which is always safe to retry.
func (c *Client) ask(ctx context.Context, call *call) ([]byte, error) {
	return c.send(ctx, call, true)
}

// read sends a read of something in a space, and decodes the response.
func read[T any](ctx context.Context, c *Client, call *call) (*T, error) {
	if c.isStale {
		call.parameter("consistency", "stale")
	}
	return sendIdempotent[T](ctx, c, call)
}

// sendIdempotent sends a call that is safe to retry, such as a heartbeat, and decodes the response.
func sendIdempotent[T any](ctx context.Context, c *Client, call *call) (*T, error) {
	body, err := c.ask(ctx, call)
	if err != nil {
		return nil, err
	}
	return decode[T](c, body)
}

// change sends a change, and decodes the response. requestID is the one in the body. If the body has none, the client
// makes one. The server then recognizes a retry, and gives the recorded response.
func change[T any](ctx context.Context, c *Client, call *call, requestID string, options ...CallOption) (*T, error) {
	for _, option := range options {
		option(call)
	}
	call.hasOwnID = requestID != ""
	if !call.hasOwnID {
		call.key = newUUID()
	}
	body, err := c.send(ctx, call, true)
	var reply *T
	if err == nil {
		reply, err = decode[T](c, body)
	}
	if call.isGrant && !call.hasOwnID && (!isAnswered(err) || err != nil && call.hasLostAnswer) {
		c.cancelInBackground(call.key)
	}
	return reply, err
}

func decode[T any](c *Client, body []byte) (*T, error) {
	reply := new(T)
	// The most frequent replies have no untyped numbers, so they need no decoder with its copy of the body.
	switch any(reply).(type) {
	case *EnqueueReply, *SettleReply:
		if json.Unmarshal(body, reply) == nil {
			return reply, nil
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	// Otherwise, large numbers in the data of a Schedule would be rounded.
	decoder.UseNumber()
	if err := decoder.Decode(reply); err != nil {
		return nil, &ReplyError{Server: c.core.current().url, Err: err}
	}
	return reply, nil
}

// newUUID returns a random UUID (RFC 9562, version 4).
func newUUID() string {
	var random [16]byte
	// This never fails: see the documentation of crypto/rand.
	_, _ = rand.Read(random[:])
	random[6] = random[6]&0x0f | 0x40
	random[8] = random[8]&0x3f | 0x80
	digits := hex.EncodeToString(random[:])
	return digits[:8] + "-" + digits[8:12] + "-" + digits[12:16] + "-" + digits[16:20] + "-" + digits[20:]
}
