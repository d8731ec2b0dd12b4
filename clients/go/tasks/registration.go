package tasks

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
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

// hashProfile returns what workers with the same declaration and tasks share.
func (w *worker) hashProfile() string {
	var names []string
	for _, task := range w.tasks {
		names = append(names, task.name)
	}
	slices.Sort(names)
	text, err := json.Marshal([]any{w.declaration, names})
	if err != nil {
		// The request with the declaration reports this error.
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// register registers the worker, or renews its lease. It sends the declaration only if the server needs it.
func (w *worker) register(ctx context.Context) (*willow.WorkerRegistration, error) {
	reply, err := w.registerAs(ctx, *w.id.Load(), nil)
	if err == nil && !reply.Registered {
		return w.registerAs(ctx, *w.id.Load(), w.declaration)
	}
	return reply, err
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
	request := w.registrationRequest(declaration)
	reply, err := w.client.Workers().Register(ctx, id, request)
	if refusal, isRefused := errors.AsType[*willow.Error](err); isRefused && refusal.Code == willow.ErrInvalidField && refusal.Field == "profile" {
		w.omitsProfileHash.Store(true)
		if w.version == "" {
			declaration = w.declaration
		}
		reply, err = w.client.Workers().Register(ctx, id, w.registrationRequest(declaration))
	}
	if err != nil {
		return nil, fmt.Errorf("registering the worker: %w", explainOldServer(err))
	}
	if reply.Registered && !reply.HasProfile {
		w.omitsProfileHash.Store(true)
	}
	w.app.logOutcome(reply.Changes, reply.Problems, &w.problems)
	return reply, nil
}

func (w *worker) registrationRequest(declaration *willow.Declaration) willow.RegisterWorkerRequest {
	request := willow.RegisterWorkerRequest{Name: w.options.Name, Declaration: declaration, Slots: uint32(w.slots()), Tasks: []willow.WorkerTask{}}
	if w.options.NoApply {
		request.Apply = new(false)
	}
	if !w.omitsProfileHash.Load() {
		request.Profile = w.profileHash()
	}
	for _, task := range w.tasks {
		if running := uint32(task.running.Load()); running > 0 || declaration != nil || request.Profile == "" {
			request.Tasks = append(request.Tasks, willow.WorkerTask{Queue: task.queue, Task: task.name, Running: new(running)})
		}
	}
	return request
}

// renew sends a heartbeat, or registers again if the lease has expired, and follows the advice of the reply.
func (w *worker) renew(ctx context.Context) (*willow.WorkerRegistration, error) {
	reply, err := w.register(ctx)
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
