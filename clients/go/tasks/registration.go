package tasks

import (
	"context"
	"fmt"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/transport"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

const (
	// minHeartbeatInterval protects the server from a reply without a lease.
	minHeartbeatInterval = 250 * time.Millisecond
	// unregisterTimeout is short, because the registration also ends with its lease.
	unregisterTimeout = 2 * time.Second
)

func newWorkerID() *willow.ID { return new(willow.ID(transport.NewUUID())) }

// register makes one call: the registration, which has the declaration, or a heartbeat.
func (w *worker) register(ctx context.Context, declaration *willow.Declaration) (*willow.WorkerRegistration, error) {
	return w.registerAs(ctx, *w.id.Load(), declaration)
}

// replaceRegistration makes the server create what is missing. That needs a new id, because it ignores the declaration of a
// registered worker. The old registration ends last, so that the version stays in force.
func (w *worker) replaceRegistration(ctx context.Context) error {
	id := newWorkerID()
	if _, err := w.registerAs(ctx, *id, w.declaration); err != nil {
		return err
	}
	return w.client.Workers().Unregister(ctx, *w.id.Swap(id))
}

func (w *worker) registerAs(ctx context.Context, id willow.ID, declaration *willow.Declaration) (*willow.WorkerRegistration, error) {
	request := willow.RegisterWorkerRequest{Name: w.options.Name, Declaration: declaration, Slots: uint32(w.slots())}
	if w.options.NoApply {
		request.Apply = new(false)
	}
	for _, task := range w.tasks {
		request.Tasks = append(request.Tasks, willow.WorkerTask{Queue: task.queue, Task: task.name, Running: new(uint32(task.running.Load()))})
	}
	reply, err := w.client.Workers().Register(ctx, id, request)
	if err != nil {
		return nil, fmt.Errorf("registering the worker: %w", explainOldServer(err))
	}
	w.app.logOutcome(reply.Changes, reply.Problems, &w.problems)
	return reply, nil
}

// renew sends a heartbeat, or registers again if the lease has expired, and follows the advice of the reply.
func (w *worker) renew(ctx context.Context) (*willow.WorkerRegistration, error) {
	reply, err := w.register(ctx, nil)
	if err == nil && !reply.Registered {
		reply, err = w.register(ctx, w.declaration)
	}
	if err == nil {
		w.follow(reply.Tasks)
	}
	return reply, err
}

// currentOtherFields asks the server for the fields that only other versions of a task declare.
func (w *worker) currentOtherFields(ctx context.Context, task *definition) ([]string, error) {
	reply, err := w.renew(ctx)
	for _, advice := range orZero(reply).Tasks {
		if advice.Queue == task.queue && advice.Task == task.name {
			return advice.OtherFields, err
		}
	}
	return nil, err
}

// follow applies what the server knows of the other versions of the tasks.
func (w *worker) follow(advice []willow.TaskAdvice) {
	for _, advice := range advice {
		for _, task := range w.tasks {
			if task.queue != advice.Queue || task.name != advice.Task {
				continue
			}
			task.otherFields.Store(&advice.OtherFields)
			for _, other := range advice.AlsoRun {
				if w.serve(task, other.Queue, other.Task) {
					w.app.Logger().Info("willow: a task also runs the jobs that it has under another name or in another queue",
						"task", task.name, "queue", other.Queue, "name", other.Task)
				}
			}
		}
	}
}

// stayRegistered sends heartbeats until ctx ends, and then unregisters the worker. A failure never stops the work.
func (w *worker) stayRegistered(ctx context.Context, lease time.Duration) {
	for isFailing := false; !wait.For(ctx.Done(), max(lease/4, minHeartbeatInterval)); {
		limited, cancel := context.WithTimeout(ctx, max(lease/2, time.Second))
		reply, err := w.renew(limited)
		cancel()
		if err == nil {
			lease = max(reply.ExpiresIn.Duration(), lease)
		} else if !isFailing && ctx.Err() == nil {
			w.app.Logger().Warn("willow: a worker cannot renew its registration; it keeps working", "error", err)
		}
		isFailing = err != nil
	}
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), unregisterTimeout)
	defer cancel()
	if err := w.client.Workers().Unregister(limited, *w.id.Load()); err != nil {
		w.app.Logger().Debug("willow: could not unregister a worker; its lease will expire", "error", err)
	}
}
