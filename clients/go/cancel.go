package willow

import (
	"context"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/wait"
)

// cancelPatience is how long the client tries to give something back. By then, the server has noticed by itself.
const cancelPatience = 15 * time.Second

// CancelRequest ends the waiting call that has this request id, or takes back what it was granted. If the call arrives
// only after this, it is refused.
//
// The client does this itself for calls without a request id of their own, if their context ends.
func (c *Client) CancelRequest(ctx context.Context, requestID string) (*CancelReply, error) {
	call := newCall("POST /v1/requests/cancel").json(CancelRequest{RequestID: requestID})
	call.hasOwnID = true
	return sendIdempotent[CancelReply](ctx, c, call)
}

// cancelInBackground gives back what a call without a response may have been granted. No other client knows its request id,
// so no client can retry the call.
func (c *Client) cancelInBackground(key string) {
	c.inBackground("cancel a call", func(ctx context.Context) error {
		_, err := c.ask(ctx, newCall("POST /v1/requests/cancel").json(CancelRequest{RequestID: key}))
		return err
	})
}

// inBackground runs work that outlasts the context of a call. [Client.Close] waits for it.
func (c *Client) inBackground(what string, work func(ctx context.Context) error) {
	if !c.core.background.begin() {
		return
	}
	go func() {
		defer c.core.background.end()
		c.core.background.turns <- struct{}{}
		defer func() { <-c.core.background.turns }()
		ctx, cancel := context.WithTimeout(context.Background(), cancelPatience)
		defer cancel()
		if err := work(ctx); err != nil {
			c.core.log.Debug("willow: could not "+what+"; its lease will expire", "error", err)
		}
	}()
}

const (
	// maxAtOnce is how many calls are made in the background at the same time, so that a program that cancels thousands
	// of calls does not overload the server.
	maxAtOnce = 64
	// maxBackground is how many calls wait for their turn. The server notices the others by their closed connections.
	maxBackground = 1000
)

// background is the work in the background. Unlike with a WaitGroup, some may begin while others wait for the end.
type background struct {
	turns   chan struct{}
	mutex   sync.Mutex
	running int
	// Closed when nothing runs. Nil if no goroutine waits.
	idle chan struct{}
}

func newBackground() *background { return &background{turns: make(chan struct{}, maxAtOnce)} }

// begin reports whether there is capacity for more work.
func (b *background) begin() bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.running >= maxBackground {
		return false
	}
	b.running++
	return true
}

func (b *background) end() {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.running--; b.running == 0 && b.idle != nil {
		close(b.idle)
		b.idle = nil
	}
}

// wait waits until nothing runs, but only for this time.
func (b *background) wait(limit time.Duration) {
	b.mutex.Lock()
	if b.running == 0 {
		b.mutex.Unlock()
		return
	}
	if b.idle == nil {
		b.idle = make(chan struct{})
	}
	idle := b.idle
	b.mutex.Unlock()
	wait.For(idle, limit)
}

// isAnswered reports whether it is certain that a failed call was granted nothing.
func isAnswered(err error) bool {
	if err == nil {
		return true
	}
	refusal := asRefusal(err)
	return refusal != nil && (refusal.Status < 500 || refusal.Code == ErrOverloaded)
}
