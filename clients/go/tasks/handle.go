package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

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

	task   *definition
	client *willow.Client
	queue  *willow.Queue
	// Whether the id comes from the caller, and may be that of another task's job.
	isUnchecked bool
	// Why there is no queue.
	err error
}

// Handle returns the handle of a job that was enqueued earlier. It makes no request. If the job belongs to another task, the
// handle's methods return [willow.ErrItemNotFound].
func (t *Task[In, Out]) Handle(id willow.ID) *Handle[Out] {
	client, err := t.app.Client()
	if err != nil {
		return &Handle[Out]{ID: id, err: err}
	}
	return &Handle[Out]{ID: id, task: t.definition, client: client, queue: client.Queue(t.queue), isUnchecked: true}
}

func (t *Task[In, Out]) handleOf(client *willow.Client, job *NewJob) *Handle[Out] {
	if client == nil || job.ID == "" {
		return &Handle[Out]{ID: job.ID, err: ErrNotSent}
	}
	isDuplicate := job.Status == willow.EnqueueStatusDuplicate
	return &Handle[Out]{ID: job.ID, Duplicate: isDuplicate, task: t.definition, client: client, queue: client.Queue(job.Queue)}
}

// locate returns the queue of the job, which is not that of its task if this has moved since. It fails unless the handle can
// be used.
func (h *Handle[Out]) locate(ctx context.Context) (*willow.Queue, error) {
	if !h.isUnchecked {
		return h.queue, h.err
	}
	refusal, doubt := h.check(ctx, h.queue)
	if !isMissing(refusal) && !isMissing(doubt) {
		return h.queue, h.task.wrap(refusal)
	}
	queues, err := h.task.otherQueues(ctx, h.client)
	for _, name := range queues {
		queue := h.client.Queue(name)
		if refusal, doubt := h.check(ctx, queue); !isMissing(refusal) && doubt == nil {
			return queue, h.task.wrap(refusal)
		}
	}
	return h.queue, h.task.wrap(cmp.Or(err, refusal))
}

// check refuses a job that is not one of the task in this queue. If it cannot tell, doubt is why the job could not be read.
func (h *Handle[Out]) check(ctx context.Context, queue *willow.Queue) (refusal, doubt error) {
	item, err := queue.GetItem(ctx, h.ID)
	if errors.Is(err, willow.ErrItemNotFound) {
		var job *willow.JobInfo
		if job, err = queue.Jobs().Get(ctx, h.ID); err == nil {
			item = &willow.ItemInfo{KeyValues: job.KeyValues}
		}
	}
	switch {
	case isForbidden(err), errors.Is(err, willow.ErrItemNotFound):
		// The history of the queue may still have the result. An identity that cancels jobs may be unable to read results.
		if refusal = h.checkByResult(ctx, queue); isForbidden(refusal) {
			return nil, err
		}
		return refusal, nil
	case err == nil && !slices.Contains(h.task.names(), taskOf(item.KeyValues)):
		err = fmt.Errorf("%w: the job %s belongs to another task; use that task's Handle", willow.ErrItemNotFound, h.ID)
	}
	return err, nil
}

func isForbidden(err error) bool { return errors.Is(err, willow.ErrForbidden) }

// checkByResult lets the server compare the task, which needs no permission to read items.
func (h *Handle[Out]) checkByResult(ctx context.Context, queue *willow.Queue) error {
	names := h.task.names()
	for i, name := range names {
		names[i] = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(name) + `"`
	}
	_, err := queue.GetItemResultWhere(ctx, h.ID, taskKey+" in ["+strings.Join(names, ", ")+"]")
	return err
}

// failedMember describes the first dead letter among the members of a merge, if the server still has it.
func (h *Handle[Out]) failedMember(ctx context.Context, queue *willow.Queue) string {
	group, err := queue.GetMap(ctx, h.ID)
	if err != nil || !h.isMergeOf(group) {
		return ""
	}
	dead, err := h.client.ItemGroup(group.KeyValues).ResultsPage(ctx, willow.ItemGroupResultsRequest{Result: willow.WorkResultDead, Limit: 1})
	if err != nil || len(dead.Items) == 0 {
		return ""
	}
	return fmt.Sprintf("; member %d: %s", dead.Items[0].Index, dead.Items[0].Reason)
}

func (h *Handle[Out]) isMergeOf(group *willow.ItemGroup) bool {
	return group.Merge != nil && group.Merge.Item == h.ID
}

// Result waits until the job or ctx has ended, and returns the validated output. If the job has failed or was cancelled, the
// error is a [willow.NotDoneError].
func (h *Handle[Out]) Result(ctx context.Context) (output Out, err error) {
	queue, err := h.locate(ctx)
	// Unlike the check, a wait for the result outlasts a restart of the server.
	if h.isUnchecked && willow.Retryable(err) && !willow.Retryable(queue.Result(ctx, h.ID, nil)) {
		queue, err = h.locate(ctx)
	}
	if err != nil {
		return output, err
	}
	var data json.RawMessage
	if err = queue.Result(ctx, h.ID, &data); err == nil {
		output, err = decode[Out](h.task.app, data, ErrInvalidOutput)
	} else if failure, hasFailed := errors.AsType[*willow.NotDoneError](err); hasFailed && failure.Result == willow.WorkResultDead {
		failure.Reason += h.failedMember(ctx, queue)
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("%w; to see why, run `willow why %s %s`", err, queue.Name(), h.ID)
	}
	return output, h.task.wrap(err)
}

// Status returns the state and progress of the job, without waiting.
func (h *Handle[Out]) Status(ctx context.Context) (*willow.ItemResult, error) {
	queue, err := h.locate(ctx)
	if err != nil {
		return nil, err
	}
	return queue.GetItemResult(ctx, h.ID)
}

// Logs returns the last 20 attempts of the job that have ended, oldest first, with their logs and tracebacks.
func (h *Handle[Out]) Logs(ctx context.Context) ([]willow.AttemptLog, error) {
	queue, err := h.locate(ctx)
	if err != nil {
		return nil, err
	}
	logs, err := queue.Jobs().Logs(ctx, h.ID)
	return orZero(logs).Attempts, err
}

// Cancel removes the job. If it is running, its context is cancelled. Cancelling a merge also cancels the members of its map.
func (h *Handle[Out]) Cancel(ctx context.Context) error {
	queue, err := h.locate(ctx)
	if err != nil {
		return err
	}
	_, err = queue.CancelItem(ctx, h.ID)
	return err
}

// Progress returns the state and the counts of the map whose merge or member the job is. For another job, the error is
// [willow.ErrItemGroupNotFound].
func (h *Handle[Out]) Progress(ctx context.Context) (*willow.ItemGroup, error) {
	queue, err := h.locate(ctx)
	if err != nil {
		return nil, err
	}
	group, err := queue.GetMap(ctx, h.ID)
	return group, h.task.wrap(explainOldServer(err))
}

// Retry runs a dead letter or a cancelled merge again, with the same id. For a merge, it also runs the failed and cancelled
// members of its map again.
func (h *Handle[Out]) Retry(ctx context.Context) error {
	queue, err := h.locate(ctx)
	if err != nil {
		return err
	}
	group, err := queue.GetMap(ctx, h.ID)
	if err != nil && !errors.Is(err, willow.ErrItemGroupNotFound) {
		return h.task.wrap(explainOldServer(err))
	}
	if err == nil && h.isMergeOf(group) && group.State != willow.ItemGroupStateDone {
		_, err = h.client.ItemGroup(group.KeyValues).Retry(ctx)
		return h.task.wrap(err)
	}
	job, err := queue.Jobs().Get(ctx, h.ID)
	switch {
	case err != nil:
	case job.State == willow.JobStateCancelled && group != nil && h.isMergeOf(group):
		_, err = h.client.ItemGroup(group.KeyValues).Retry(ctx)
	case job.State != willow.JobStateDead:
		err = fmt.Errorf("the job %s is %s, and only a dead letter can be retried; enqueue a new job instead", h.ID, job.State)
	default:
		// A redrive cannot select a job by its id.
		var data json.RawMessage
		if job.Data != nil || job.DataError != "" || job.DataBase64 != "" {
			err = job.Decode(&data)
		}
		if err == nil {
			err = queue.DeadLetters().Correct(ctx, h.ID, willow.CorrectItemRequest{Data: data})
		}
	}
	return h.task.wrap(err)
}
