package tasks

import (
	"context"
	"encoding/json"
	"errors"

	willow "github.com/willow-project/willow/clients/go"
)

// ErrNotSent is the error of a handle whose job was intercepted before it reached a server.
var ErrNotSent = errors.New("a middleware or taskstest.Record has intercepted the job; use taskstest.Start to run jobs in a test")

// A Handle refers to an enqueued job.
type Handle[Out any] struct {
	// The id of the job, for [Task.Handle].
	ID willow.ID
	// Whether the job existed already, because of its IdempotencyKey or the ID of its map.
	Duplicate bool

	task  *definition
	queue *willow.Queue
	// Why there is no queue.
	err error
}

// Handle returns the handle of a job that was enqueued earlier. It makes no request.
func (t *Task[In, Out]) Handle(id willow.ID) *Handle[Out] {
	client, err := t.app.Client()
	if err != nil {
		return &Handle[Out]{ID: id, err: err}
	}
	return &Handle[Out]{ID: id, task: t.definition, queue: client.Queue(t.queue)}
}

func (t *Task[In, Out]) handleOf(client *willow.Client, job *NewJob) *Handle[Out] {
	if client == nil || job.ID == "" {
		return &Handle[Out]{ID: job.ID, err: ErrNotSent}
	}
	isDuplicate := job.Status == willow.EnqueueStatusDuplicate
	return &Handle[Out]{ID: job.ID, Duplicate: isDuplicate, task: t.definition, queue: client.Queue(job.Queue)}
}

// Result waits until the job or ctx has ended, and returns the validated output. If the job has failed or was cancelled, the
// error is a [willow.NotDoneError].
func (h *Handle[Out]) Result(ctx context.Context) (output Out, err error) {
	if h.err != nil {
		return output, h.err
	}
	var data json.RawMessage
	if err = h.queue.Result(ctx, h.ID, &data); err == nil {
		output, err = decode[Out](h.task.app, data, ErrInvalidOutput)
	}
	return output, h.task.wrap(err)
}

// Status returns the state and progress of the job, without waiting.
func (h *Handle[Out]) Status(ctx context.Context) (*willow.ItemResult, error) {
	if h.err != nil {
		return nil, h.err
	}
	return h.queue.GetItemResult(ctx, h.ID)
}

// Cancel removes the job. If it is running, its context is cancelled.
func (h *Handle[Out]) Cancel(ctx context.Context) error {
	if h.err != nil {
		return h.err
	}
	_, err := h.queue.CancelItem(ctx, h.ID)
	return err
}
