package transport

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// SendOnce sends a request without retries, and waits for the response for at most this time. The request must not have a Wait.
func (t *Transport) SendOnce(ctx context.Context, call *Request, limit time.Duration) ([]byte, error) {
	body, failed := t.attempt(ctx, t.serverFor(call), call, limit)
	if failed != nil {
		return nil, failed.err
	}
	return body, nil
}

// attempt makes one try at the server with this index.
func (t *Transport) attempt(ctx context.Context, index int64, call *Request, limit time.Duration) ([]byte, *failure) {
	server := t.servers[index]
	deadline := time.Now().Add(limit)
	got := t.sendBatched(ctx, deadline, index, call)
	if got.done != nil {
		defer got.done()
	}
	if got.response == nil && got.err == nil {
		got = t.exchange(ctx, deadline, server, call)
	}
	response, body := got.response, got.body
	switch {
	case got.err != nil:
		return nil, t.failOver(ctx, index, call.Space, t.connectionFailure(ctx, server, got.err))
	case len(body) > maxResponse:
		return nil, &failure{err: t.config.Errors.Reply(server.url, errors.New("it is too large"))}
	case response.StatusCode == http.StatusAccepted && call.Wait > 0:
		return nil, &failure{stillWaits: true}
	case response.StatusCode/100 != 2:
		return nil, t.failOver(ctx, index, call.Space, t.responseFailure(server, call, response, body))
	}
	return body, nil
}

// failOver makes the next server the current one, if this one has caused the failure.
func (t *Transport) failOver(ctx context.Context, index int64, space string, failed *failure) *failure {
	count := int64(len(t.servers))
	if count < 2 || ctx.Err() != nil || !failed.isServerFault() {
		return failed
	}
	t.servers[index].hasFailed.Store(true)
	t.routes.refreshSoon(space)
	// This does nothing if another call has already switched.
	t.index.CompareAndSwap(index, (index+1)%count)
	failed.failsOver = true
	return failed
}
