package transport

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"
)

const (
	// maxResponse is the largest response in bytes. It is enough for a dequeue of many large items.
	maxResponse = 256 << 20
	// idleConnections is how many open connections are kept for each server. Each request has one of its own while it
	// lasts.
	idleConnections = 1024
	// connectTimeout is how long a connection may take to open.
	connectTimeout = 5 * time.Second
)

func newHTTPClient(config *tls.Config) *http.Client {
	// Each request has a connection of its own while it lasts. The server treats a connection as one caller, and gives
	// each caller the same share. So HTTP/2 would let urgent calls wait for large ones.
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	dialer := &net.Dialer{Timeout: connectTimeout}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext, TLSClientConfig: config,
		TLSHandshakeTimeout: connectTimeout, Protocols: protocols, DisableCompression: true,
		MaxIdleConnsPerHost: idleConnections,
		// Proxies drop idle connections.
		IdleConnTimeout: time.Minute,
	}
	return &http.Client{
		Transport: transport,
		// No server redirects, and the token must not go anywhere else.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// An outcome is what became of a try. Without a response and an error, the caller has to send the call itself.
type outcome struct {
	response *http.Response
	body     []byte
	err      error
	// What to call after a call that the caller has sent itself. It can be nil.
	done func()
}

// exchange sends the call in a request of its own, and reads the response, unless that is a stream. The deadline can be zero.
func (t *Transport) exchange(ctx context.Context, deadline time.Time, server server, call *Request) outcome {
	request, err := t.newHTTPRequest(ctx, server, call)
	if err != nil {
		return outcome{err: err}
	}
	result := t.roundTrip(request, deadline, server, call)
	if result.response != nil {
		t.lineage.note(result.response.Header.Get(clusterHeader))
	}
	return result
}

func (t *Transport) roundTrip(request *http.Request, deadline time.Time, server server, call *Request) outcome {
	if server.pool == nil || call.IsStream || !server.pool.Accepts(request) {
		return t.exchangeByHTTPClient(request, deadline, call)
	}
	response, body, err := server.pool.Do(request, deadline, maxResponse+1)
	if err != nil && !deadline.IsZero() && time.Until(deadline) <= 0 {
		err = ErrNoResponse
	}
	return outcome{response: response, body: body, err: err}
}

func (t *Transport) exchangeByHTTPClient(request *http.Request, deadline time.Time, call *Request) outcome {
	ctx, cancel := context.WithCancelCause(request.Context())
	if !deadline.IsZero() {
		// A stream outlives the deadline.
		defer time.AfterFunc(time.Until(deadline), func() { cancel(ErrNoResponse) }).Stop()
	}
	response, err := t.http.Do(request.WithContext(ctx))
	if err == nil && call.IsStream && response.StatusCode == http.StatusOK {
		call.Stream = &Stream{response.Body, cancel}
		return outcome{response: response}
	}
	defer cancel(nil)
	var body []byte
	if err == nil {
		defer response.Body.Close()
		body, err = io.ReadAll(io.LimitReader(response.Body, maxResponse+1))
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return outcome{response: response, body: body, err: err}
}

func (t *Transport) newHTTPRequest(ctx context.Context, server server, call *Request) (*http.Request, error) {
	address := server.url
	if call.Space != "" {
		address += "/v1/spaces/" + url.PathEscape(call.Space)
	}
	address += call.Path
	if len(call.Parameters) > 0 {
		address += "?" + call.Parameters.Encode()
	}
	request, err := http.NewRequestWithContext(ctx, call.Method, address, bytes.NewReader(call.Body))
	if err != nil {
		return nil, err
	}
	set := func(name, value string) {
		if value != "" {
			request.Header.Set(name, value)
		}
	}
	if len(call.Body) > 0 {
		set("Content-Type", "application/json")
	}
	// Without this header, a proxy may use any coding (RFC 9110, 12.5.3).
	set("Accept-Encoding", "identity")
	set("Idempotency-Key", call.Key)
	set("If-Match", call.IfMatch)
	set("Last-Event-ID", call.LastEventID)
	if call.Wait > 0 {
		set("Prefer", fmt.Sprintf("wait=%.0f", t.WaitPart.Seconds()))
		set("Willow-Within", call.Within(ctx))
	}
	name := t.config.Name
	if name == "" && !call.HasOwnID {
		name = t.randomName
	}
	set("Willow-Client", name)
	set(clusterHeader, t.lineage.newest())
	if t.config.Token != nil {
		set("Authorization", t.config.Token.Header())
	}
	if call.isBatch {
		// This sends no header. It lets package http retry the request if the server has just closed an idle connection.
		request.Header["Idempotency-Key"] = nil
	} else if t.config.Trace != nil {
		set("Traceparent", t.config.Trace(ctx))
	}
	return request, nil
}
