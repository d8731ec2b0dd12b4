package controller

import "github.com/willow-project/willow/clients/go/internal/calls"

// A FailureRecorder is a queue that stores why an attempt has failed. The queues of this package are FailureRecorders.
//
// controller-runtime does not pass the error of a reconciler to its queue, so the reconciler has to.
type FailureRecorder[T comparable] interface {
	// RecordFailure counts this attempt as failed, with the first 256 bytes of err as its reason. Call it before Done. The key must be
	// retried with the same priority, because another priority makes a new item.
	RecordFailure(key T, err error)
}

var _ FailureRecorder[string] = &queue[string]{}

// RecordFailure implements [FailureRecorder]. A nil error does nothing.
func (q *queue[T]) RecordFailure(key T, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if held := q.held[key]; held != nil && err != nil {
		held.reason = calls.Truncate(err.Error())
	}
}
