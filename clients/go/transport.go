package willow

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/willow-project/willow/clients/go/internal/direct"
)

const (
	// maxReply is the largest answer in bytes. It is enough for a dequeue of many large items.
	maxReply = 256 << 20
	// idleConnections is how many open connections are kept for each server. Each request has one of its own while it
	// lasts.
	idleConnections = 1024
	// connectTimeout is how long a connection may take to open.
	connectTimeout = 5 * time.Second
)

// core is what the clients of several spaces share.
type core struct {
	http       *http.Client
	servers    []server
	index      atomic.Int64
	name       string
	randomName string
	token      *authorization
	timeout    time.Duration
	retry      RetryPolicy
	waitPart   time.Duration
	log        *slog.Logger
	trace      func(context.Context) string
	texts      texts
	notes      notes
	// Whether a server has ever answered.
	isKnown    atomic.Bool
	background *background
	// Nil if each call has a request of its own.
	callBatcher  *callBatcher
	heartbeats   heartbeats
	watchSupport routeSupport
	routings     routings
}

type server struct {
	// The URL without a slash at its end.
	url string
	// For small requests. Nil with an HTTP client of the user.
	pool *direct.Pool
	// Whether it is skipped as the leader of a partition, until it answers a probe.
	hasFailed *atomic.Bool
}

func newCore(servers string, settings settings) (*core, error) {
	core := &core{
		http: settings.http, name: settings.name, randomName: newUUID(), token: settings.token, timeout: settings.timeout,
		retry: settings.retry, waitPart: waitPart, log: settings.log, trace: settings.trace, background: newBackground(),
	}
	if core.http == nil {
		core.http = newHTTPClient(settings)
	}
	for text := range strings.SplitSeq(servers, ",") {
		text = strings.TrimRight(strings.TrimSpace(text), "/")
		if text == "" {
			continue
		}
		if err := checkURL(text, core.token != nil); err != nil {
			return nil, err
		}
		server := server{url: text, hasFailed: new(atomic.Bool)}
		if settings.http == nil {
			parsed, _ := url.Parse(text)
			// A transport changes its TLS settings at its first request, so the pool needs a copy.
			server.pool = direct.NewPool(parsed, core.http.Transport.(*http.Transport).Clone())
		}
		core.servers = append(core.servers, server)
	}
	if len(core.servers) == 0 {
		return nil, errors.New("there is no server address; " + writeURL)
	}
	if settings.http == nil {
		// An HTTP client of the user may count, sign or mock single calls.
		core.callBatcher = &callBatcher{support: make([]batchSupport, len(core.servers))}
	}
	core.heartbeats.canBatch = func() bool { return core.canBatch(core.index.Load()) }
	return core, nil
}

func newHTTPClient(settings settings) *http.Client {
	// Each request has a connection of its own while it lasts. The server treats a connection as one caller, and gives
	// each caller the same share. So HTTP/2 would let urgent calls wait for large ones.
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	dialer := &net.Dialer{Timeout: connectTimeout}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext, TLSClientConfig: settings.tls,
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

const writeURL = "write it as https://host:port, or as http://host:port if the server has no certificate"

func checkURL(text string, hasToken bool) error {
	parsed, err := url.Parse(text)
	switch {
	case strings.ContainsAny(text, "@?"):
		// People put passwords into such addresses, and errors end up in logs.
		return errors.New("a server address must have no user, no password and no parameters; " + writeURL)
	case err != nil, parsed.Scheme != "http" && parsed.Scheme != "https", parsed.Host == "":
		return fmt.Errorf("the server address %q is not valid; %s", text, writeURL)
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

// A call is a request that can be sent any number of times.
type call struct {
	method, path string
	// What stands in the path instead of the parts in braces.
	arguments  []string
	parameters url.Values
	// The body, and as JSON.
	request any
	body    []byte
	// Why the body could not be written.
	err error
	// The request id that the client has made.
	key string
	// The caller chose the request id, and may retry the call from elsewhere.
	hasOwnID bool
	ifMatch  string
	// Where to continue a stream of events.
	lastEventID string
	// Whether the response has no end. Its body is then in stream.
	isStream bool
	stream   *stream
	// How long the call asks the server to wait.
	wait time.Duration
	// Whether it waits for the result of an item.
	isForResult bool
	// What its caller runs within, at the latest try.
	within string
	// The call goes on with a wait that a server knows.
	isQueued bool
	// The call may be granted something, which must be given back if the response is lost.
	isGrant bool
	// A response was lost. A later refusal, such as that of a quota, does not say what became of the first try.
	hasLostAnswer bool
	// The call may share a request with others.
	mayBatch bool
	// The call is such a request.
	isBatch bool
}

// A stream is the body of a response that is still arriving.
type stream struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

// Close ends the call.
func (s *stream) Close() error {
	s.cancel(nil)
	return s.ReadCloser.Close()
}

// newCall makes a call of an operation, which is named as in the OpenAPI document. The arguments replace the parts in
// braces.
func newCall(operation string, arguments ...string) *call {
	method, path, _ := strings.Cut(operation, " ")
	for _, argument := range arguments {
		before, rest, _ := strings.Cut(path, "{")
		_, after, _ := strings.Cut(rest, "}")
		path = before + url.PathEscape(argument) + after
	}
	return &call{method: method, path: path, arguments: arguments, isGrant: granting[operation], mayBatch: batched[operation]}
}

func (c *call) json(body any) *call {
	c.request = body
	c.body, c.err = encode(body)
	return c
}

// encode writes a line of JSON without escapes for HTML.
func encode(value any) ([]byte, error) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return encoded.Bytes(), err
}

func (c *call) parameter(name, value string) *call {
	if value != "" {
		if c.parameters == nil {
			c.parameters = url.Values{}
		}
		c.parameters.Set(name, value)
	}
	return c
}

// waits marks a call that asks the server to wait.
func (c *call) waits(wait Millis) *call {
	c.wait = wait.Duration()
	return c
}

func (c *core) current() server { return c.servers[c.index.Load()] }

// A failure is a failed try.
type failure struct {
	err error
	// Nothing was sent, so the call had no effect.
	isUnsent bool
	// The next try goes to another server.
	goesElsewhere bool
	// How long a server or a proxy asks to wait.
	retryAfter time.Duration
	// The server has answered that the call still waits. It must be sent again, and keeps its position in the wait queue.
	stillWaits bool
}

// attempt sends the call once, and waits for the response for at most this time.
func (c *Client) attempt(ctx context.Context, call *call, limit time.Duration) ([]byte, *failure) {
	return c.attemptAt(ctx, c.serverFor(call), call, limit)
}

func (c *Client) attemptAt(ctx context.Context, index int64, call *call, limit time.Duration) ([]byte, *failure) {
	server := c.core.servers[index]
	if call.wait > 0 {
		// Only the context of the caller shows whether the call ends with the work around it.
		call.within = c.within(ctx, call)
	}
	deadline := time.Now().Add(limit)
	got := c.sendBatched(ctx, deadline, index, call)
	if got.done != nil {
		defer got.done()
	}
	if got.response == nil && got.err == nil {
		got = c.exchange(ctx, deadline, server, call)
	}
	response, body := got.response, got.body
	switch {
	case got.err != nil:
		return nil, c.switchServer(ctx, index, broken(ctx, server, got.err))
	case len(body) > maxReply:
		return nil, &failure{err: &ReplyError{Server: server.url, Err: errors.New("it is too large")}}
	case response.StatusCode == http.StatusAccepted && call.wait > 0:
		return nil, &failure{stillWaits: true}
	case response.StatusCode/100 != 2:
		return nil, c.switchServer(ctx, index, c.refused(server, call, response, body))
	}
	return body, nil
}

// exchange sends the call in a request of its own, and reads the response, unless that is a stream. The deadline can be zero.
func (c *Client) exchange(ctx context.Context, deadline time.Time, server server, call *call) outcome {
	request, err := c.request(ctx, server, call)
	if err != nil {
		return outcome{err: err}
	}
	if server.pool == nil || call.isStream || !server.pool.Accepts(request) {
		return c.exchangeByHTTPClient(request, deadline, call)
	}
	response, body, err := server.pool.Do(request, deadline, maxReply+1)
	if err != nil && !deadline.IsZero() && time.Until(deadline) <= 0 {
		err = ErrNoAnswer
	}
	return outcome{response: response, body: body, err: err}
}

func (c *Client) exchangeByHTTPClient(request *http.Request, deadline time.Time, call *call) outcome {
	ctx, cancel := context.WithCancelCause(request.Context())
	if !deadline.IsZero() {
		// A stream outlives the deadline.
		defer time.AfterFunc(time.Until(deadline), func() { cancel(ErrNoAnswer) }).Stop()
	}
	response, err := c.core.http.Do(request.WithContext(ctx))
	if err == nil && call.isStream && response.StatusCode == http.StatusOK {
		call.stream = &stream{response.Body, cancel}
		return outcome{response: response}
	}
	defer cancel(nil)
	var body []byte
	if err == nil {
		defer response.Body.Close()
		body, err = io.ReadAll(io.LimitReader(response.Body, maxReply+1))
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return outcome{response: response, body: body, err: err}
}

func (c *Client) request(ctx context.Context, server server, call *call) (*http.Request, error) {
	address := server.url
	if c.space != "" {
		address += "/v1/spaces/" + url.PathEscape(c.space)
	}
	address += call.path
	if len(call.parameters) > 0 {
		address += "?" + call.parameters.Encode()
	}
	request, err := http.NewRequestWithContext(ctx, call.method, address, bytes.NewReader(call.body))
	if err != nil {
		return nil, err
	}
	set := func(name, value string) {
		if value != "" {
			request.Header.Set(name, value)
		}
	}
	if len(call.body) > 0 {
		set("Content-Type", "application/json")
	}
	set("Idempotency-Key", call.key)
	set("If-Match", call.ifMatch)
	set("Last-Event-ID", call.lastEventID)
	if call.wait > 0 {
		set("Prefer", fmt.Sprintf("wait=%.0f", c.core.waitPart.Seconds()))
		set("Willow-Within", call.within)
	}
	name := c.core.name
	if name == "" && !call.hasOwnID {
		name = c.core.randomName
	}
	set("Willow-Client", name)
	if c.core.token != nil {
		set("Authorization", c.core.token.header())
	}
	if call.isBatch {
		// This sends no header. It lets package http retry the request if the server has just closed an idle connection.
		request.Header["Idempotency-Key"] = nil
	} else if c.core.trace != nil {
		set("Traceparent", c.core.trace(ctx))
	}
	return request, nil
}

// broken describes a call without a response.
func broken(ctx context.Context, server server, err error) *failure {
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	var address *url.Error
	if errors.As(err, &address) {
		// It would duplicate the URL.
		err = address.Err
	}
	return &failure{err: &ConnectionError{Server: server.url, Err: err}, isUnsent: isBeforeCall(err)}
}

// isBeforeCall reports whether there was no connection on which to send the call. Perhaps the address is wrong.
func isBeforeCall(err error) bool {
	var connection *net.OpError
	if errors.As(err, &connection) {
		return connection.Op != "read" && connection.Op != "write"
	}
	var certificate *tls.CertificateVerificationError
	return errors.As(err, &certificate) || errors.Is(err, http.ErrSchemeMismatch)
}

// refused describes a response that is not a success.
func (c *Client) refused(server server, call *call, response *http.Response, body []byte) *failure {
	refusal := new(Error)
	err := json.Unmarshal(body, refusal)
	if err == nil && refusal.Code != "" {
		call.blame(refusal, c.space)
		failed := &failure{err: refusalOf(refusal)}
		if refusal.RetryAfter != nil {
			failed.retryAfter = refusal.RetryAfter.Duration()
		}
		return failed
	}
	answer := fmt.Errorf("status %s without a Willow error code", response.Status)
	switch response.StatusCode {
	case http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable,
		http.StatusGatewayTimeout:
		// A proxy answers like this while the server behind it is away. With HTTP/2, Apache answers 500.
		seconds, _ := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16)
		return &failure{
			err: &ConnectionError{Server: server.url, Err: answer}, retryAfter: time.Duration(seconds) * time.Second,
		}
	}
	return &failure{err: &ReplyError{Server: server.url, Err: answer}}
}

// switchServer makes the next server the current one, if this one has caused the failure.
func (c *Client) switchServer(ctx context.Context, index int64, failed *failure) *failure {
	count := int64(len(c.core.servers))
	if count < 2 || ctx.Err() != nil || !isServersFault(failed.err) {
		return failed
	}
	c.core.servers[index].hasFailed.Store(true)
	c.core.routings.refreshSoon(c.space)
	// This does nothing if another call has already switched.
	c.core.index.CompareAndSwap(index, (index+1)%count)
	failed.goesElsewhere = true
	return failed
}

// isServersFault reports whether another server of the cluster may succeed.
func isServersFault(err error) bool {
	if refusal := asRefusal(err); refusal != nil {
		switch retryKinds[refusal.Code] {
		case retryElsewhereOrLater, retryElsewhere, retryRestart, retryElection:
			return true
		}
		return false
	}
	var broken *ConnectionError
	return errors.As(err, &broken)
}

// texts remembers the queries that servers have read.
type texts struct {
	mutex sync.Mutex
	known map[string]*Search
}

func (t *texts) get(text string) *Search {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	return t.known[text]
}

func (t *texts) put(text string, search *Search) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	if t.known == nil || len(t.known) >= maxTexts {
		t.known = map[string]*Search{}
	}
	t.known[text] = search
}
