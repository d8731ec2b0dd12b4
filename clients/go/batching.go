package willow

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Small calls that are ready at the same moment share one request: a batch. This happens below the retries, so a batch holds
// one try of each call. Each keeps its request id, its time limit and its error.
//
// Only calls about the same queue, or about none, share a request. A request is as slow as its slowest call, and a queue can
// have nodes of its own. If these are down, they must not hold up the calls of other queues, or of locks.

// maxLanes is how many lanes a client remembers.
const maxLanes = 1024

// A routeSupport remembers for a while that a server does not support a route.
type routeSupport struct{ since atomic.Pointer[time.Time] }

func (l *routeSupport) note() { l.since.Store(new(time.Now())) }

// left returns how long to do without the call. It is not above 0 if the client may ask.
func (l *routeSupport) left() time.Duration {
	if since := l.since.Load(); since != nil {
		return batchPause - time.Since(*since)
	}
	return 0
}

// batchSupport is what the client has learned about the batches that a server accepts.
type batchSupport struct {
	routeSupport
	// The size limit after a 413, or 0.
	shrunk atomic.Int64
}

func (s *batchSupport) maxBytes() int { return cmp.Or(int(s.shrunk.Load()), batchMaxBytes) }

// noteRefusal adapts to the rejection of a batch of this size, as clients/POLICY.md specifies.
func (s *batchSupport) noteRefusal(status int, code Code, size int) {
	isTooLarge := status == http.StatusRequestEntityTooLarge
	switch {
	case isTooLarge && size > batchMaxCallBytes:
		s.shrunk.Store(int64(min(s.maxBytes(), max(size/2, batchMaxCallBytes))))
	case isTooLarge, status == http.StatusMethodNotAllowed, code == "", code == ErrRouteNotFound:
		// An older server, or a proxy, would reject the next batch, too.
		s.note()
	}
}

// A callBatcher has the lanes of a client.
type callBatcher struct {
	// One for each server.
	support []batchSupport

	mutex sync.Mutex
	lanes map[laneKey]*lane
}

// laneKey is what the calls of a batch have in common.
type laneKey struct {
	server int64
	space  string
	// It is empty for calls that are about none.
	queue string
	// It decides the name of the client.
	hasOwnID bool
}

// A lane makes batches of calls that fit together.
type lane struct {
	laneKey
	batcher[*batchedCall]
	client *Client
}

// batchedCall is one try of a call that waits for its part of a response.
type batchedCall struct {
	// Ends when the caller no longer waits.
	ctx   context.Context
	lane  *lane
	call  *call
	trace string
	// Buffers the one outcome.
	outcome chan outcome
}

// An outcome is what became of a try. Without a response and an error, the caller has to send the call itself.
type outcome struct {
	response *http.Response
	body     []byte
	err      error
	// What to call after a call that the caller has sent itself. It can be nil.
	done func()
}

func (b *batchedCall) size() int { return len(b.call.path) + len(b.call.body) + len(b.trace) + 128 }

// canBatch reports whether this server gets batches now.
func (c *core) canBatch(server int64) bool {
	return c.callBatcher != nil && c.callBatcher.support[server].left() <= 0
}

func (c *Client) lane(key laneKey) *lane {
	callBatcher := c.core.callBatcher
	callBatcher.mutex.Lock()
	defer callBatcher.mutex.Unlock()
	found := callBatcher.lanes[key]
	if found == nil {
		if callBatcher.lanes == nil || len(callBatcher.lanes) >= maxLanes {
			callBatcher.lanes = map[laneKey]*lane{}
		}
		found = &lane{laneKey: key, client: c}
		found.batcher = batcher[*batchedCall]{
			turns: maxInFlight, longest: maxBatchDelay, send: found.sendBatch,
			most: batchMaxCalls, maxBytes: callBatcher.support[key.server].maxBytes,
		}
		callBatcher.lanes[key] = found
	}
	return found
}

// sendBatched sends a call together with others, if it can and if there are some.
func (c *Client) sendBatched(ctx context.Context, deadline time.Time, server int64, call *call) outcome {
	if !call.mayBatch || call.wait > 0 || len(call.body) > batchMaxCallBytes || !c.core.canBatch(server) {
		return outcome{}
	}
	round, _ := ctx.Value(roundKey{}).(*round)
	if round == noRound {
		return outcome{}
	}
	lane := c.lane(laneKey{server, c.space, queueOf(call.path), call.hasOwnID})
	if round == nil {
		if done := lane.tryAlone(); done != nil {
			return outcome{done: done}
		}
	}
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, ErrNoAnswer)
	defer cancel()
	try := &batchedCall{ctx: ctx, lane: lane, call: call, outcome: make(chan outcome, 1)}
	if c.core.trace != nil {
		try.trace = c.core.trace(ctx)
	}
	if round == nil || !round.join(try) {
		lane.add(try)
	}
	select {
	case outcome := <-try.outcome:
		return outcome
	case <-ctx.Done():
		// Another call of the batch may be the slow one.
		call.mayBatch = false
		return outcome{err: context.Cause(ctx)}
	}
}

// queueOf returns the queue that a call with this path is about, or nothing.
func queueOf(path string) string {
	rest, isQueue := strings.CutPrefix(path, "/v1/queues/")
	if !isQueue {
		return ""
	}
	queue, _, _ := strings.Cut(rest, "/")
	return queue
}

// sendBatch sends the calls whose callers still wait, and gives each its outcome.
func (l *lane) sendBatch(batch []*batchedCall, done func()) {
	var tries []*batchedCall
	for _, try := range batch {
		if try.ctx.Err() == nil {
			tries = append(tries, try)
		}
	}
	if len(tries) == 1 {
		tries[0].outcome <- outcome{done: done}
		return
	}
	defer done()
	if len(tries) == 0 {
		return
	}
	outcomeOf := l.exchange(tries)
	for i, try := range tries {
		try.outcome <- outcomeOf(i)
	}
	// Callers that go on with another call at once stay together.
	runtime.Gosched()
}

// exchange sends a batch, and returns how to get the outcome of each call.
func (l *lane) exchange(tries []*batchedCall) func(at int) outcome {
	alone := func(int) outcome { return outcome{} }
	core := l.client.core
	if !core.canBatch(l.server) {
		return alone
	}
	ctx, cancel := whileAnyCallerWaits(tries)
	defer cancel()
	call := newCall("POST /v1/calls")
	call.body, call.hasOwnID, call.isBatch = batchBody(tries), l.hasOwnID, true
	whole := l.client.exchange(ctx, time.Time{}, core.servers[l.server], call)
	if whole.err != nil {
		return func(int) outcome { return whole }
	}
	var reply struct {
		Answers []struct {
			Status int             `json:"status"`
			Body   json.RawMessage `json:"body"`
		} `json:"answers"`
		Code Code `json:"code"`
	}
	err := json.Unmarshal(whole.body, &reply)
	switch whole.response.StatusCode {
	case http.StatusOK:
		if err == nil && len(reply.Answers) == len(tries) {
			return func(at int) outcome {
				answer := reply.Answers[at]
				if answer.Status == http.StatusBadRequest && isAboutBatching(answer.Body) {
					return outcome{}
				}
				response := &http.Response{StatusCode: answer.Status, Status: http.StatusText(answer.Status)}
				return outcome{response: response, body: answer.Body}
			}
		}
		// This is not a Willow server, but perhaps the stand-in of a test.
		core.callBatcher.support[l.server].note()
		return alone
	case http.StatusBadRequest, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed,
		http.StatusRequestEntityTooLarge:
		core.callBatcher.support[l.server].noteRefusal(whole.response.StatusCode, reply.Code, len(call.body))
		return alone
	}
	return func(int) outcome { return whole }
}

// isAboutBatching reports whether a problem says that the server accepts the call only alone.
func isAboutBatching(body []byte) bool {
	var problem struct {
		Field string `json:"field"`
	}
	return json.Unmarshal(body, &problem) == nil && problem.Field == "calls"
}

// whileAnyCallerWaits returns a context that ends when the last caller has given up.
func whileAnyCallerWaits(tries []*batchedCall) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		for _, try := range tries {
			select {
			case <-try.ctx.Done():
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// batchBody joins bodies that are JSON already. Package json would read them all again.
func batchBody(tries []*batchedCall) []byte {
	size := 0
	for _, try := range tries {
		size += try.size()
	}
	body := append(make([]byte, 0, size), `{"calls":[`...)
	for _, try := range tries {
		body = append(append(body, `{"body":`...), try.call.body...)
		// A path is escaped, and the client has made the key. So neither has a character that JSON would escape.
		body = append(append(body, `,"path":"`...), try.call.path...)
		if try.call.key != "" {
			body = append(append(body, `","request_id":"`...), try.call.key...)
		}
		body = append(body, '"')
		if try.trace != "" {
			trace, _ := json.Marshal(try.trace)
			body = append(append(body, `,"traceparent":`...), trace...)
		}
		body = append(body, "},"...)
	}
	return append(body[:len(body)-1], "]}"...)
}
