package workers

import (
	"context"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/clock"
)

// reportInterval is the pause between two reports of the same work. People do not read faster.
const reportInterval = time.Second

// A Reporter sends the progress of an item, one text after the other.
type Reporter struct {
	// Ends with the work.
	Working context.Context
	Send    func(ctx context.Context, progress string)

	mutex sync.Mutex
	// What the server does not know yet, or nil.
	newest *string
	// Whether a goroutine sends it.
	isRunning bool
}

// Report never waits. A text replaces an earlier one that has not been sent.
func (r *Reporter) Report(progress string) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.newest = &progress
	if !r.isRunning {
		r.isRunning = true
		go r.run()
	}
}

func (r *Reporter) run() {
	for next := r.next(); next != nil; next = r.next() {
		// To cancel a call would cost its connection.
		r.Send(context.WithoutCancel(r.Working), *next)
		_ = clock.Sleep(r.Working, reportInterval)
	}
}

// next returns what to send, or nil if the goroutine has to end.
func (r *Reporter) next() *string {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	next := r.newest
	r.newest, r.isRunning = nil, next != nil && r.Working.Err() == nil
	if !r.isRunning {
		return nil
	}
	return next
}
