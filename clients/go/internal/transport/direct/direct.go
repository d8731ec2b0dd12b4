// Package direct sends small HTTP/1.1 requests from the caller's goroutine.
//
// An [http.Transport] passes each request to a writing and a reading goroutine, and waking them costs about a third of a
// call's CPU time. This package only pools connections: package http still writes the requests and parses the responses.
// Whatever [Pool.Accepts] declines belongs to an http.Transport.
package direct

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

// maxBody is the largest request body. It fits into the socket's buffer, so a server that responds before it has read the
// body cannot block the write. It is also the limit of the server's fast path.
const maxBody = 16 << 10

// A Pool has the idle connections to one server.
type Pool struct {
	settings *http.Transport
	url      *url.URL
	// Evaluated at the first request, because package http reads the proxy variables only once.
	isUsable func() bool

	mutex sync.Mutex
	// The longest idle first.
	idle []*connection
	// Closes expired connections. Nil if it is not running.
	reaper *time.Timer
}

// NewPool returns a pool with the dialer, TLS settings, timeouts and size of a transport, which must set them all, and Proxy.
func NewPool(server *url.URL, settings *http.Transport) *Pool {
	return &Pool{settings: settings, url: server, isUsable: sync.OnceValue(func() bool {
		proxy, err := settings.Proxy(&http.Request{URL: server})
		return canPeek && proxy == nil && err == nil && !needsEncoding(server.Host)
	})}
}

func needsEncoding(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r >= unicode.MaxASCII })
}

// Accepts reports whether the request is small, has plain headers, and needs neither a proxy nor [httptrace] hooks.
func (p *Pool) Accepts(request *http.Request) bool {
	for _, values := range request.Header {
		if slices.ContainsFunc(values, needsEncoding) {
			return false
		}
	}
	return p.isUsable() && request.ContentLength <= maxBody && httptrace.ContextClientTrace(request.Context()) == nil
}

// Do sends a request that has GetBody, and reads at most limit bytes of the response's body. The deadline can be zero. It is
// cheaper than one in the context, because a new timer wakes another thread, and postponing that of a socket does not.
//
// A server may close an idle connection just as it is reused. Like an http.Transport, Do then repeats an idempotent request.
func (p *Pool) Do(request *http.Request, deadline time.Time, limit int64) (response *http.Response, body []byte, err error) {
	ctx := request.Context()
	for ctx.Err() == nil {
		if !deadline.IsZero() && time.Until(deadline) <= 0 {
			return nil, nil, os.ErrDeadlineExceeded
		}
		conn := p.take()
		isReused := conn != nil
		if !isReused {
			if conn, err = p.dial(ctx, deadline); err != nil {
				return nil, nil, err
			}
		}
		stop := context.AfterFunc(ctx, conn.close)
		response, body, err = conn.exchange(request, deadline, limit)
		if stop() && err == nil && !response.Close && int64(len(body)) < limit && conn.reader.Buffered() == 0 {
			p.put(conn)
		} else {
			conn.close()
		}
		_, hasKey := request.Header["Idempotency-Key"]
		if err == nil || !isReused || conn.hasResponded || !hasKey && request.Method != http.MethodGet {
			return response, body, err
		}
		if request.Body, err = request.GetBody(); err != nil {
			return nil, nil, err
		}
	}
	return nil, nil, ctx.Err()
}

func (p *Pool) dial(ctx context.Context, deadline time.Time) (*connection, error) {
	if !deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	socket, err := p.settings.DialContext(ctx, "tcp", net.JoinHostPort(p.url.Hostname(), cmp.Or(p.url.Port(), p.url.Scheme)))
	if err != nil {
		return nil, err
	}
	if p.url.Scheme == "http" {
		return newConnection(socket, socket), nil
	}
	config := cmp.Or(p.settings.TLSClientConfig.Clone(), &tls.Config{})
	config.ServerName, config.NextProtos = cmp.Or(config.ServerName, p.url.Hostname()), nil
	ctx, cancel := context.WithTimeoutCause(ctx, p.settings.TLSHandshakeTimeout, errors.New("TLS handshake timeout"))
	defer cancel()
	secure := tls.Client(socket, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		if record, isRecord := errors.AsType[tls.RecordHeaderError](err); isRecord && string(record.RecordHeader[:]) == "HTTP/" {
			return nil, http.ErrSchemeMismatch
		}
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	return newConnection(socket, secure), nil
}

// take returns the most recently used connection that is still open, or nil.
func (p *Pool) take() *connection {
	for {
		conn := p.pop()
		if conn == nil || isQuiet(conn.socket) {
			return conn
		}
		conn.close()
	}
}

func (p *Pool) pop() (conn *connection) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		conn = p.idle[last]
		p.idle = slices.Delete(p.idle, last, last+1)
	}
	return conn
}

func (p *Pool) put(conn *connection) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if len(p.idle) >= p.settings.MaxIdleConnsPerHost {
		conn.close()
		return
	}
	conn.expires = time.Now().Add(p.settings.IdleConnTimeout)
	p.idle = append(p.idle, conn)
	if p.reaper == nil {
		p.reaper = time.AfterFunc(p.settings.IdleConnTimeout, p.closeExpired)
	}
}

func (p *Pool) closeExpired() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for len(p.idle) > 0 && time.Until(p.idle[0].expires) <= 0 {
		p.idle[0].close()
		p.idle = slices.Delete(p.idle, 0, 1)
	}
	if p.reaper = nil; len(p.idle) > 0 {
		p.reaper = time.AfterFunc(time.Until(p.idle[0].expires), p.closeExpired)
	}
}

// CloseIdle closes the connections that no request uses.
func (p *Pool) CloseIdle() {
	for conn := p.pop(); conn != nil; conn = p.pop() {
		conn.close()
	}
}
