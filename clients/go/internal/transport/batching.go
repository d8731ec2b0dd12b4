package transport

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

	"github.com/willow-project/willow/clients/go/internal/policy"
	"github.com/willow-project/willow/clients/go/internal/transport/batcher"
)

// Small calls that are ready at the same moment share one request: a batch. This happens below the retries, so a batch holds
// one try of each call. Each keeps its request id, its time limit and its error.
//
// Only calls about the same queue, or about none, share a request. A request is as slow as its slowest call, and a queue can
// have nodes of its own. If these are down, they must not hold up the calls of other queues, or of locks.

// maxLanes is how many lanes a client remembers.
const maxLanes = 1024

// A RouteSupport remembers for a while that a server does not support a route.
type RouteSupport struct{ since atomic.Pointer[time.Time] }

// Disable records that the server lacks the route.
func (s *RouteSupport) Disable() { s.since.Store(new(time.Now())) }

// DisabledFor returns how long to do without the call. It is not above 0 if the client may ask.
func (s *RouteSupport) DisabledFor() time.Duration {
	if since := s.since.Load(); since != nil {
		return policy.BatchPause - time.Since(*since)
	}
	return 0
}

// batchSupport is what the client has learned about the batches that a server accepts.
type batchSupport struct {
	RouteSupport
	// The size limit after a 413, or 0.
	shrunk atomic.Int64
}

func (s *batchSupport) maxBytes() int { return cmp.Or(int(s.shrunk.Load()), policy.BatchMaxBytes) }

// onRejection adapts to the rejection of a batch of this size, as clients/POLICY.md specifies.
func (s *batchSupport) onRejection(status int, code string, size int) {
	isTooLarge := status == http.StatusRequestEntityTooLarge
	switch {
	case isTooLarge && size > policy.BatchMaxCallBytes:
		s.shrunk.Store(int64(min(s.maxBytes(), max(size/2, policy.BatchMaxCallBytes))))
	case isTooLarge, status == http.StatusMethodNotAllowed, code == "", code == "ROUTE_NOT_FOUND":
		// An older server, or a proxy, would reject the next batch, too.
		s.Disable()
	}
}

// batching has the lanes of a client.
type batching struct {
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
	batcher.Batcher[*batchedCall]
	transport *Transport
}

// batchedCall is one try of a call that waits for its part of a response.
type batchedCall struct {
	// Ends when the caller no longer waits.
	ctx   context.Context
	lane  *lane
	call  *Request
	trace string
	// Buffers the one outcome.
	outcome chan outcome
}

func (b *batchedCall) Size() int { return len(b.call.Path) + len(b.call.Body) + len(b.trace) + 128 }

// EnableBatching lets concurrent calls share a request. Call it before the first request.
func (t *Transport) EnableBatching() {
	t.batching = &batching{support: make([]batchSupport, len(t.servers))}
}

// CanBatch reports whether the current server gets batches now.
func (t *Transport) CanBatch() bool { return t.canBatch(t.index.Load()) }

// canBatch reports whether this server gets batches now.
func (t *Transport) canBatch(server int64) bool {
	return t.batching != nil && t.batching.support[server].DisabledFor() <= 0
}

func (t *Transport) lane(key laneKey) *lane {
	batching := t.batching
	batching.mutex.Lock()
	defer batching.mutex.Unlock()
	found := batching.lanes[key]
	if found == nil {
		if batching.lanes == nil || len(batching.lanes) >= maxLanes {
			batching.lanes = map[laneKey]*lane{}
		}
		found = &lane{laneKey: key, transport: t}
		found.Batcher = batcher.Batcher[*batchedCall]{
			Slots: batcher.MaxInFlight, MaxDelay: batcher.MaxDelay, Send: found.sendBatch,
			MaxCount: policy.BatchMaxCalls, MaxBytes: batching.support[key.server].maxBytes,
		}
		batching.lanes[key] = found
	}
	return found
}

// sendBatched sends a call together with others, if it can and if there are some.
func (t *Transport) sendBatched(ctx context.Context, deadline time.Time, server int64, call *Request) outcome {
	if !call.mayBatch || call.Wait > 0 || len(call.Body) > policy.BatchMaxCallBytes || !t.canBatch(server) {
		return outcome{}
	}
	round, _ := ctx.Value(roundKey{}).(*Round)
	if round == NoRound {
		return outcome{}
	}
	lane := t.lane(laneKey{server, call.Space, QueueOf(call.Path), call.HasOwnID})
	if round == nil {
		if done := lane.TryAlone(); done != nil {
			return outcome{done: done}
		}
	}
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, ErrNoResponse)
	defer cancel()
	try := &batchedCall{ctx: ctx, lane: lane, call: call, outcome: make(chan outcome, 1)}
	if t.config.Trace != nil {
		try.trace = t.config.Trace(ctx)
	}
	if round == nil || !round.join(try) {
		lane.Add(try)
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

// QueueOf returns the queue that a call with this path is about, or nothing.
func QueueOf(path string) string {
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
	t := l.transport
	if !t.canBatch(l.server) {
		return alone
	}
	ctx, cancel := whileAnyCallerWaits(tries)
	defer cancel()
	call := NewRequest("POST /v1/calls")
	call.Space, call.Body, call.HasOwnID, call.isBatch = l.space, batchBody(tries), l.hasOwnID, true
	whole := t.exchange(ctx, time.Time{}, t.servers[l.server], &call)
	if whole.err != nil {
		return func(int) outcome { return whole }
	}
	var reply struct {
		Answers []struct {
			Status int             `json:"status"`
			Body   json.RawMessage `json:"body"`
		} `json:"answers"`
		Code string `json:"code"`
	}
	err := json.Unmarshal(whole.body, &reply)
	switch whole.response.StatusCode {
	case http.StatusOK:
		if err == nil && len(reply.Answers) == len(tries) {
			return func(at int) outcome {
				answer := reply.Answers[at]
				if answer.Status == http.StatusBadRequest && isUnbatchable(answer.Body) {
					return outcome{}
				}
				response := &http.Response{StatusCode: answer.Status, Status: http.StatusText(answer.Status)}
				return outcome{response: response, body: answer.Body}
			}
		}
		// This is not a Willow server, but perhaps the stand-in of a test.
		t.batching.support[l.server].Disable()
		return alone
	case http.StatusBadRequest, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed,
		http.StatusRequestEntityTooLarge:
		t.batching.support[l.server].onRejection(whole.response.StatusCode, reply.Code, len(call.Body))
		return alone
	}
	return func(int) outcome { return whole }
}

// isUnbatchable reports whether a problem says that the server accepts the call only alone.
func isUnbatchable(body []byte) bool {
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
		size += try.Size()
	}
	body := append(make([]byte, 0, size), `{"calls":[`...)
	for _, try := range tries {
		body = append(append(body, `{"body":`...), try.call.Body...)
		// A path is escaped, and the client has made the key. So neither has a character that JSON would escape.
		body = append(append(body, `,"path":"`...), try.call.Path...)
		if try.call.Key != "" {
			body = append(append(body, `","request_id":"`...), try.call.Key...)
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
