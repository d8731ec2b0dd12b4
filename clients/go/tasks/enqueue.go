package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks/internal/wire"
)

// The bounds of one request with several jobs. Every server accepts 64 KiB.
const (
	chunkItems = 1000
	chunkBytes = 60 << 10
)

// EnqueueOptions are the settings of one job. All are optional.
type EnqueueOptions struct {
	// The job starts after this delay, or at this time, at the earliest.
	Delay time.Duration
	At    time.Time
	// The job becomes a dead letter unless it is done within this time.
	ExpiresIn time.Duration
	// Replaces the priority of the task.
	Priority *int32
	// A repeat with the same key and input within ten minutes returns the first job. The key is unique in the queue.
	IdempotencyKey string
	// The job waits until these jobs have succeeded.
	After []willow.ID
}

func (o EnqueueOptions) apply(request *willow.EnqueueRequest) error {
	request.Delay, request.ExpiresIn = willow.MillisOf(o.Delay), willow.MillisOf(o.ExpiresIn)
	request.Priority, request.IdempotencyKey = cmp.Or(o.Priority, request.Priority), o.IdempotencyKey
	if !o.At.IsZero() {
		request.DueAt = o.At.UTC().Format(time.RFC3339Nano)
	}
	for _, id := range o.After {
		request.After = append(request.After, willow.Earlier{Item: id})
	}
	// A computed delay, such as jitter, can be arbitrarily short.
	return checkDuration("ExpiresIn", o.ExpiresIn)
}

// Enqueue validates the input, and adds a job. options can be nil.
func (t *Task[In, Out]) Enqueue(ctx context.Context, input In, options *EnqueueOptions) (*Handle[Out], error) {
	job, err := t.newJob(input, options)
	if err != nil {
		return nil, t.wrap(err)
	}
	client, err := t.app.submit(ctx, []*NewJob{job}, t.app.send)
	if err != nil {
		return nil, t.wrap(err)
	}
	return t.handleOf(client, job), nil
}

// EnqueueMany adds a job for each input, in few requests. It sends nothing if an input is invalid. It is not atomic: after
// another error, the handles of the jobs that were not confirmed are nil. An IdempotencyKey gets the suffix "/INDEX".
func (t *Task[In, Out]) EnqueueMany(ctx context.Context, inputs []In, options *EnqueueOptions) ([]*Handle[Out], error) {
	handles := make([]*Handle[Out], len(inputs))
	jobs, err := t.newJobs(inputs, options)
	if err != nil {
		return handles, t.wrap(err)
	}
	client, err := t.app.submit(ctx, jobs, t.app.send)
	for i, job := range jobs {
		if err == nil || job.ID != "" {
			handles[i] = t.handleOf(client, job)
		}
	}
	return handles, t.wrap(err)
}

func (t *Task[In, Out]) newJobs(inputs []In, options *EnqueueOptions) ([]*NewJob, error) {
	jobs := make([]*NewJob, len(inputs))
	for i, input := range inputs {
		job, err := t.newJob(input, options)
		if err != nil {
			return nil, fmt.Errorf("job %d: %w", i, err)
		}
		if job.Request.IdempotencyKey != "" {
			job.Request.IdempotencyKey += "/" + strconv.Itoa(i)
		}
		jobs[i] = job
	}
	return jobs, nil
}

func (t *Task[In, Out]) newJob(input In, options *EnqueueOptions) (*NewJob, error) {
	if _, isMerge := any(input).(mergeInput); isMerge {
		return nil, errors.New("its input is a Merge, so enqueue it with MapThenWith")
	}
	encoded, err := encode(t.app, input, t.shape, ErrInvalidInput)
	if err != nil {
		return nil, err
	}
	job := t.jobWith(encoded)
	job.source = &source{&input, encoded.JSON}
	if job.Request.KeyValues, err = t.keyValues(encoded.JSON); err != nil {
		return nil, err
	}
	if job.Request.Costs, err = t.costs(input); err != nil {
		return nil, err
	}
	return job, orZero(options).apply(&job.Request)
}

// jobWith returns a job with this data and the settings of the task.
func (d *definition) jobWith(data wire.Encoded) *NewJob {
	job := &NewJob{Task: d.name, Queue: d.queue, Request: d.template, task: d}
	job.Request.Data, job.Request.Declared = data.JSON, new(*d.template.Declared)
	job.Request.Declared.Fields = data.Fields
	if d.shape.IsFree {
		// With another schema than the worker's, invalid input would count as that of another version, and wait.
		job.Request.Declared.Schema = ""
	}
	return job
}

// submit passes jobs through the middleware to send. The client is nil if a middleware has not passed them on.
func (a *App) submit(
	ctx context.Context, jobs []*NewJob, send func(context.Context, *willow.Client, []*NewJob) error,
) (client *willow.Client, err error) {
	err = a.enqueueMiddleware.around(func(ctx context.Context, jobs []*NewJob) (err error) {
		if client, err = a.Client(); err != nil {
			return err
		}
		return send(ctx, client, jobs)
	})(ctx, slices.Clone(jobs))
	return client, err
}

// send adds jobs, and stops after the first request with a refusal.
func (a *App) send(ctx context.Context, client *willow.Client, jobs []*NewJob) error {
	for _, job := range jobs {
		job.declareEarlierForm()
	}
	if len(jobs) == 1 {
		return a.sendOne(ctx, client, jobs[0])
	}
	for first := 0; first < len(jobs); {
		queue, request := client.Queue(jobs[first].Queue), willow.EnqueueBatchRequest{Items: firstChunk(jobs[first:], chunkBytes)}
		reply, err := withQueue(ctx, a, queue, func() (*willow.EnqueueBatchReply, error) { return queue.EnqueueBatch(ctx, request) })
		if err == nil {
			for i, result := range reply.Results {
				if job := jobs[first+i]; result.Error != nil && job.mayBeRepeat(result.Error) && a.sendOne(ctx, client, job) == nil {
					reply.Results[i] = willow.EnqueueResult{Item: job.ID, Status: job.Status}
				}
			}
			err = a.acceptAll(jobs, first, reply.Results)
		}
		if err != nil {
			return err
		}
		first += len(request.Items)
	}
	return nil
}

func (a *App) sendOne(ctx context.Context, client *willow.Client, job *NewJob) error {
	queue := client.Queue(job.Queue)
	reply, err := withQueue(ctx, a, queue, func() (*willow.EnqueueReply, error) { return queue.Enqueue(ctx, job.Request) })
	if errors.Is(err, willow.ErrIdempotencyKeyReused) {
		for _, request := range job.earlierRequests() {
			if other, failure := queue.Enqueue(ctx, request); !errors.Is(failure, willow.ErrIdempotencyKeyReused) && !isForbidden(failure) {
				reply, err = other, failure
				break
			}
		}
	}
	if err == nil {
		a.accept(job, reply.Item, reply.Status, reply.CostExceedsLimit)
	}
	return err
}

// acceptAll records the results of the jobs from this index on, and returns the first refusal.
func (a *App) acceptAll(jobs []*NewJob, first int, results []willow.EnqueueResult) (err error) {
	for i, result := range results {
		if result.Error == nil {
			a.accept(jobs[first+i], result.Item, result.Status, result.CostExceedsLimit)
		} else if err == nil {
			err = fmt.Errorf("job %d: %w", first+i, result.Error)
		}
	}
	return err
}

func (a *App) accept(job *NewJob, id willow.ID, status willow.EnqueueStatus, costExceedsLimit bool) {
	job.ID, job.Status = id, status
	if costExceedsLimit {
		a.Logger().Warn("willow: a job costs more than a limit allows; it waits until that limit is raised",
			"queue", job.Queue, "item", id, "key_values", job.Request.KeyValues, "costs", job.Request.Costs)
	}
}

// firstChunk returns the items of as many jobs as fit into one request, and at least one.
func firstChunk(jobs []*NewJob, maxBytes int) (items []willow.NewItem) {
	size := 0
	for i, job := range jobs {
		// The request reports what cannot be encoded.
		text, _ := json.Marshal(job.Request)
		if size += len(text) + 1; i > 0 && (i == chunkItems || size > maxBytes || job.Queue != jobs[0].Queue) {
			break
		}
		items = append(items, itemOf(job.Request))
	}
	return items
}

// itemOf copies by name, because both types are generated, and gain fields with the API.
func itemOf(request willow.EnqueueRequest) (item willow.NewItem) {
	from, to := reflect.ValueOf(request), reflect.ValueOf(&item).Elem()
	for i := range from.NumField() {
		if value := from.Field(i); !value.IsZero() {
			if field := to.FieldByName(from.Type().Field(i).Name); field.IsValid() {
				field.Set(value)
			}
		}
	}
	return item
}
