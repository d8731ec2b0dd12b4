// Package transport delivers requests to a cluster. It knows nothing of the types of the API.
//
//	Send (retry.go) ──► server (routing.go) ──► batch or alone (batching.go) ──► HTTP (exchange.go) ──► failure.go
package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/willow-project/willow/clients/go/internal/transport/direct"
)

// Config configures a [Transport].
type Config struct {
	// Nil for an anonymous client.
	Token *Token
	TLS   *tls.Config
	// The header Willow-Client. By default, it is random.
	Name string
	// The HTTP client of the user, or nil.
	HTTP *http.Client
	// The longest time for all tries of a request, besides the time that it waits.
	Timeout time.Duration
	Retry   RetryPolicy
	Log     *slog.Logger
	// Returns the header traceparent. It can be nil.
	Trace  func(context.Context) string
	Errors Errors
}

// A Transport sends requests to the servers of one cluster. It is safe for concurrent use.
type Transport struct {
	// How long each request of a wait takes at most. Only tests change it.
	WaitPart time.Duration

	config  Config
	http    *http.Client
	servers []server
	// The index of the current server.
	index      atomic.Int64
	randomName string
	// Whether a server has ever responded.
	hasConnected atomic.Bool
	// Nil if each call has a request of its own.
	batching *batching
	routes   routeCache
	lineage  lineage
}

type server struct {
	// The URL without a slash at its end.
	url string
	// For small requests. Nil with an HTTP client of the user.
	pool *direct.Pool
	// Whether it is skipped as the leader of a partition, until it answers a probe.
	hasFailed *atomic.Bool
}

// New returns a transport for server URLs that are separated by commas. It does not connect yet.
func New(servers string, config Config) (*Transport, error) {
	t := &Transport{WaitPart: DefaultWaitPart, config: config, http: config.HTTP, randomName: NewUUID()}
	if t.http == nil {
		t.http = newHTTPClient(config.TLS)
	}
	for text := range strings.SplitSeq(servers, ",") {
		text = strings.TrimRight(strings.TrimSpace(text), "/")
		if text == "" {
			continue
		}
		if err := checkURL(text, config.Token != nil); err != nil {
			return nil, err
		}
		server := server{url: text, hasFailed: new(atomic.Bool)}
		if config.HTTP == nil {
			parsed, _ := url.Parse(text)
			// An http.Transport changes its TLS settings at its first request, so the pool needs a copy.
			server.pool = direct.NewPool(parsed, t.http.Transport.(*http.Transport).Clone())
		}
		t.servers = append(t.servers, server)
	}
	if len(t.servers) == 0 {
		return nil, errors.New("there is no server address; " + urlAdvice)
	}
	if config.HTTP == nil {
		// An HTTP client of the user may count, sign or mock single calls.
		t.EnableBatching()
	}
	return t, nil
}

// CurrentURL returns the URL of the server that gets the requests.
func (t *Transport) CurrentURL() string { return t.servers[t.index.Load()].url }

// HasConnected reports whether a request has ever succeeded.
func (t *Transport) HasConnected() bool { return t.hasConnected.Load() }

// HasTokenFile reports whether the token can change.
func (t *Transport) HasTokenFile() bool { return t.config.Token != nil && t.config.Token.isFile }

// SharesServer reports whether both transports have a server URL in common.
func (t *Transport) SharesServer(other *Transport) bool {
	return slices.ContainsFunc(t.servers, func(own server) bool { return other.indexOf(own.url) >= 0 })
}

// indexOf returns the index of the server with this URL, or -1.
func (t *Transport) indexOf(url string) int {
	return slices.IndexFunc(t.servers, func(server server) bool { return server.url == url })
}

// CloseIdle closes the idle connections.
func (t *Transport) CloseIdle() {
	t.http.CloseIdleConnections()
	for _, server := range t.servers {
		if server.pool != nil {
			server.pool.CloseIdle()
		}
	}
}

const urlAdvice = "write it as https://host:port, or as http://host:port if the server has no certificate"

func checkURL(text string, hasToken bool) error {
	parsed, err := url.Parse(text)
	switch {
	case strings.ContainsAny(text, "@?"):
		// People put passwords into such addresses, and errors end up in logs.
		return errors.New("a server address must have no user, no password and no parameters; " + urlAdvice)
	case err != nil, parsed.Scheme != "http" && parsed.Scheme != "https", parsed.Host == "":
		return fmt.Errorf("the server address %q is not valid; %s", text, urlAdvice)
	case hasToken && parsed.Scheme == "http" && !isLoopback(parsed.Hostname()):
		return fmt.Errorf("others could read the token on its way to %s, so it is not sent; write the URL with https://", text)
	}
	return nil
}

// isLoopback recognizes names that always mean this machine, whatever DNS says (RFC 6761, 6.3).
func isLoopback(host string) bool {
	if address, err := netip.ParseAddr(host); err == nil {
		return address.Unmap().IsLoopback()
	}
	return strings.EqualFold(host[strings.LastIndexByte(host, '.')+1:], "localhost")
}
