package willow

import (
	"context"

	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/leases"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

// LeaseOf returns the lease of a lock, a hold or an item.
func LeaseOf(holder interface{ testLease() *leases.Lease }) *leases.Lease { return holder.testLease() }

func (l *Lock) testLease() *leases.Lease { return l.lease }
func (h *Hold) testLease() *leases.Lease { return h.lease }
func (i *Item) testLease() *leases.Lease { return i.lease }

// NewScheduler returns the heartbeat scheduler of a new client.
func NewScheduler() *leases.Scheduler {
	client, _ := New("http://localhost")
	return &client.core.heartbeats
}

// StartLease renews the lease of an item as if the worker had just dequeued it.
func StartLease(ctx context.Context, worker *Worker, delivery Delivery) (*Item, error) {
	return worker.startLease(ctx, taken{delivery: delivery, sent: clock.Now()})
}

// ConsumerOf returns the name under which a worker dequeues.
func ConsumerOf(worker *Worker) string { return worker.request.Consumer }

// ItemWith returns an item that sends its progress to this reporter.
func ItemWith(reporter *workers.Reporter) *Item { return &Item{reporter: reporter} }
