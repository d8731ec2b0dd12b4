// Package calls has the state behind the calls of the API: background calls, query caches, and the wait context.
package calls

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/wait"
)

// CancelTimeout is how long the client tries to release something. By then, the server has noticed by itself.
const CancelTimeout = 15 * time.Second

const (
	// maxConcurrent is how many calls are made in the background at the same time, so that a program that cancels thousands
	// of calls does not overload the server.
	maxConcurrent = 64
	// maxBackground is how many calls wait for a slot. The server notices the others by their closed connections.
	maxBackground = 1000
)

// Background runs calls that outlast the context of their caller. Unlike with a WaitGroup, some may begin while others wait for the end.
type Background struct {
	log     *slog.Logger
	slots   chan struct{}
	mutex   sync.Mutex
	running int
	// Closed when nothing runs. Nil if no goroutine waits.
	idle chan struct{}
}

// NewBackground returns a Background that logs failed calls here.
func NewBackground(log *slog.Logger) *Background {
	return &Background{log: log, slots: make(chan struct{}, maxConcurrent)}
}

// Go runs a call, unless too many are pending. action says what it does, such as "release a lock".
func (b *Background) Go(action string, call func(ctx context.Context) error) {
	if !b.begin() {
		return
	}
	go func() {
		defer b.end()
		b.slots <- struct{}{}
		defer func() { <-b.slots }()
		ctx, cancel := context.WithTimeout(context.Background(), CancelTimeout)
		defer cancel()
		if err := call(ctx); err != nil {
			b.log.Debug("willow: could not "+action+"; its lease will expire", "error", err)
		}
	}()
}

// begin reports whether there is capacity for more work.
func (b *Background) begin() bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.running >= maxBackground {
		return false
	}
	b.running++
	return true
}

func (b *Background) end() {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if b.running--; b.running == 0 && b.idle != nil {
		close(b.idle)
		b.idle = nil
	}
}

// Wait waits until nothing runs, but only for this time.
func (b *Background) Wait(limit time.Duration) {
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
