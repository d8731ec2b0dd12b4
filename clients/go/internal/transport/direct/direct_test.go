//go:build unix

package direct

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func poolOf(address string) *Pool {
	parsed, _ := url.Parse(address)
	return NewPool(parsed, &http.Transport{
		Proxy: http.ProxyURL(nil), DialContext: new(net.Dialer).DialContext, TLSHandshakeTimeout: time.Minute,
		MaxIdleConnsPerHost: 2, IdleConnTimeout: time.Hour,
	})
}

func serve(t *testing.T, handler http.HandlerFunc) (*httptest.Server, *Pool) {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server, poolOf(server.URL)
}

func (p *Pool) post(ctx context.Context, body string) *http.Request {
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, p.url.String(), strings.NewReader(body))
	return request
}

func (p *Pool) mustPost(t *testing.T, limit int64) string {
	t.Helper()
	_, body, err := p.Do(p.post(t.Context(), "body"), time.Time{}, limit)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// sayPeer responds with the client's address, in chunks and after an informational response.
func sayPeer(w http.ResponseWriter, r *http.Request) {
	w.WriteHeader(http.StatusEarlyHints)
	w.(http.Flusher).Flush()
	fmt.Fprint(w, r.RemoteAddr)
}

func TestAConnectionIsReusedUntilItIsClosedOrHasUnreadBytes(t *testing.T) {
	server, pool := serve(t, sayPeer)
	if first := pool.mustPost(t, 100); first == "" || first != pool.mustPost(t, 100) {
		t.Error("the connection was not reused:", first)
	}
	server.CloseClientConnections()
	_, _ = pool.idle[0].reader.Peek(1) // Waits for the end of the stream.
	if cut := pool.mustPost(t, 3); len(cut) != 3 || len(pool.idle) != 0 {
		t.Error("a partly read connection was kept:", cut)
	}
}

func TestAnIdleConnectionExpires(t *testing.T) {
	_, pool := serve(t, sayPeer)
	pool.mustPost(t, 100)
	if pool.closeExpired(); len(pool.idle) != 1 {
		t.Fatal("it has expired early")
	}
	conn := pool.idle[0]
	conn.expires = time.Now()
	if pool.closeExpired(); len(pool.idle) != 0 || isQuiet(conn.socket) {
		t.Error("it is still open")
	}
}

func TestOnlyAnIdempotentRequestIsRepeated(t *testing.T) {
	var drops atomic.Bool
	_, pool := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if drops.Swap(false) {
			panic(http.ErrAbortHandler)
		}
		_, _ = io.Copy(w, r.Body)
	})
	for _, hasKey := range []bool{true, false} {
		pool.mustPost(t, 100)
		drops.Store(true)
		request := pool.post(t.Context(), "again")
		if hasKey {
			request.Header.Set("Idempotency-Key", "1")
		}
		if _, body, err := pool.Do(request, time.Time{}, 100); (err == nil && string(body) == "again") != hasKey {
			t.Error(hasKey, string(body), err)
		}
	}
}

func TestCancellingClosesTheConnection(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	_, pool := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done()
	})
	if _, _, err := pool.Do(pool.post(ctx, ""), time.Time{}, 100); err == nil || len(pool.idle) != 0 {
		t.Error(err, pool.idle)
	}
}

func TestTLSVerifiesTheServerAndStaysWithHTTP1(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(sayPeer))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	pool := poolOf(server.URL)
	_, _, err := pool.Do(pool.post(t.Context(), ""), time.Time{}, 100)
	if _, isRefused := errors.AsType[*tls.CertificateVerificationError](err); !isRefused {
		t.Error("an unknown CA:", err)
	}
	pool.settings.TLSClientConfig = server.Client().Transport.(*http.Transport).TLSClientConfig
	pool.settings.TLSClientConfig.NextProtos = []string{"h2"}
	if first := pool.mustPost(t, 100); first != pool.mustPost(t, 100) {
		t.Error("the connection was not reused")
	}
	plain, _ := serve(t, sayPeer)
	pool = poolOf(strings.Replace(plain.URL, "http", "https", 1))
	if _, _, err := pool.Do(pool.post(t.Context(), ""), time.Time{}, 100); !errors.Is(err, http.ErrSchemeMismatch) {
		t.Error("a server without TLS:", err)
	}
}

func TestUnusualRequestsAreDeclined(t *testing.T) {
	server, pool := serve(t, sayPeer)
	proxied, plain, invalid := poolOf(server.URL), pool.post(t.Context(), "small"), pool.post(t.Context(), "")
	proxied.settings.Proxy = http.ProxyURL(pool.url)
	invalid.Header.Set("Willow-Client", "a\nb")
	for name, isAccepted := range map[string]bool{
		"plain":   pool.Accepts(plain),
		"proxied": proxied.Accepts(plain),
		"invalid": pool.Accepts(invalid),
		"large":   pool.Accepts(pool.post(t.Context(), strings.Repeat("x", maxBody+1))),
		"traced":  pool.Accepts(pool.post(httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{}), "")),
	} {
		if isAccepted != (name == "plain") {
			t.Error(name, isAccepted)
		}
	}
}

func TestADeadlineEndsOnlyItsOwnRequest(t *testing.T) {
	_, pool := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		if r.ContentLength == 0 {
			<-r.Context().Done()
		}
	})
	pool.mustPost(t, 100)
	_ = pool.idle[0].socket.SetDeadline(time.Now())
	pool.mustPost(t, 100)
	if _, _, err := pool.Do(pool.post(t.Context(), ""), time.Now().Add(20*time.Millisecond), 100); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error(err)
	}
}
