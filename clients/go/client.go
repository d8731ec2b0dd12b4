package willow

import (
	"log/slog"
	"time"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/leases"
	"github.com/willow-project/willow/clients/go/internal/testhook"
	"github.com/willow-project/willow/clients/go/internal/transport"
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

// core is what the clients of several spaces share: the state of each layer.
type core struct {
	log           *slog.Logger
	transport     *transport.Transport
	background    *calls.Background
	queries       calls.QueryCache[Search]
	queryWarnings calls.QueryWarnings
	heartbeats    leases.Scheduler
	watchSupport  transport.RouteSupport
}

func init() {
	testhook.Transport = func(client any) *transport.Transport { return client.(*Client).core.transport }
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
	sender, err := transport.New(servers, transport.Config{
		Token: settings.token, TLS: settings.tls, Name: settings.name, HTTP: settings.http, Timeout: settings.timeout,
		Retry: transport.RetryPolicy(settings.retry), Log: settings.log, Trace: settings.trace, Errors: transportErrors{},
	})
	if err != nil {
		return nil, err
	}
	core := &core{
		log: settings.log, transport: sender, background: calls.NewBackground(settings.log),
		heartbeats: leases.Scheduler{CanBatch: sender.CanBatch, IsTransient: isTransient, ErrCancelled: ErrItemCancelled},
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

// SpaceName returns the name of the space that this client uses. It is empty for the default one.
func (c *Client) SpaceName() string { return c.space }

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
	c.core.background.Wait(calls.CancelTimeout)
	c.core.transport.CloseIdle()
	return nil
}
