package tasks

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime/metrics"
	"slices"
	"sync/atomic"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks/internal/wire"
)

// A servedTask is a task that a worker runs.
type servedTask struct {
	*definition
	// The fair key of its pools.
	poolFair string
	// The slots that it occupies.
	running atomic.Int32
	// The fields that only other versions of the task declare.
	otherFields atomic.Pointer[[]string]
}

// A poolKey has what the tasks of a pool share, because a dequeue has one queue, one order and one kind of batch.
type poolKey struct {
	queue, fair string
	batchTask   *servedTask
}

// A pool is a set of slots.
type pool struct {
	poolKey
	// By the name that their jobs have. The map is replaced, never changed.
	tasks atomic.Pointer[map[string]*servedTask]
	// Nil until it is started.
	slots *willow.Worker
}

// serve lets a task run the jobs with this name in a queue, and reports whether that is new.
func (w *worker) serve(task *servedTask, queue, name string) bool {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	key := poolKey{queue: queue, fair: task.poolFair}
	if task.batch.Size > 0 {
		key.batchTask = task
	}
	target, tasks := &pool{poolKey: key}, map[string]*servedTask{name: task}
	for _, existing := range w.pools {
		if existing.queue == queue && (*existing.tasks.Load())[name] != nil {
			return false
		} else if existing.poolKey == key {
			target = existing
			maps.Copy(tasks, *existing.tasks.Load())
		}
	}
	if isNew := target.tasks.Swap(&tasks) == nil; isNew {
		w.pools = append(w.pools, target)
	}
	if target.slots != nil {
		target.slots.SetQuery(target.query())
	} else if w.startPool != nil {
		w.startPool(target)
	}
	return true
}

// names are sorted, because only workers with the same query share a fair rotation.
func (p *pool) names() []string { return slices.Sorted(maps.Keys(*p.tasks.Load())) }

func (p *pool) query() *willow.Search {
	return &willow.Search{Where: map[string]willow.Tests{taskKey: oneOf(p.names())}}
}

func (w *worker) newSlots(p *pool) *willow.Worker {
	options := []willow.WorkerOption{
		p.query(), willow.Consumer(w.options.Name), willow.WorkerVersion(w.version), w.options.KeepLogs, w.app.config.LogHandler,
		willow.Concurrency(w.options.Concurrency), willow.Prefetch(w.options.Prefetch),
		willow.Grace(w.options.Grace), willow.EndGraceOn(w.options.graceEnd),
	}
	if p.fair != "" {
		options = append(options, willow.FairBy(p.fair))
	}
	if task := p.batchTask; task != nil {
		work := func(ctx context.Context, items []*willow.Item) error { return w.runBatch(ctx, task, p.queue, items) }
		return w.client.WorkBatches(p.queue, work, task.batch, options...)
	}
	return w.client.Worker(p.queue, func(ctx context.Context, item *willow.Item) (err error) {
		task := (*p.tasks.Load())[taskOf(item.KeyValues)]
		job := task.jobOf(w, p.queue, item)
		if err := task.admit(job); err != nil {
			return err
		}
		task.running.Add(1)
		defer task.running.Add(-1)
		defer func(began time.Time) { w.count(job, began, err) }(time.Now())
		return task.attempt(ctx, job, *task.handler.Load())
	}, options...)
}

func (w *worker) runBatch(ctx context.Context, task *servedTask, queue string, items []*willow.Item) error {
	failures, jobs := willow.BatchErrors{}, []*Job(nil)
	for _, item := range items {
		job := task.jobOf(w, queue, item)
		if failures[item] = task.admit(job); failures[item] == nil {
			jobs = append(jobs, job)
		}
	}
	task.running.Add(1)
	defer task.running.Add(-1)
	began := time.Now()
	for i, err := range (*task.batchHandler.Load())(ctx, jobs) {
		failures[jobs[i].Item] = err
		w.count(jobs[i], began, err)
	}
	return failures
}

// admit declines a job with a field that this version of the task would drop.
func (t *servedTask) admit(job *Job) error {
	fields := job.Item.Fields
	if fields == nil {
		// Its producer lists no fields, so any that another version declares may matter.
		for _, path := range orZero(t.otherFields.Load()) {
			if !t.shape.Knows(path) && wire.Has(jsonOf(job.Item), path) {
				fields = append(fields, path)
			}
		}
	}
	for _, path := range fields {
		if !t.shape.Knows(path) {
			return job.decline(fmt.Errorf("it does not know the field `%s`", path))
		}
	}
	job.warnOfEscape()
	return nil
}

// count records the end of an attempt, and stops the worker at its bounds.
func (w *worker) count(job *Job, began time.Time, err error) {
	if w.app.Logger().Enabled(context.Background(), slog.LevelDebug) {
		job.workerLogger().Debug("willow: an attempt has ended", "duration", time.Since(began), "error", err)
	}
	attempts, memory := w.attempts.Add(1), uint64(0)
	if w.options.MaxMemory > 0 {
		memory = memoryInUse()
	}
	if maxJobs := int64(w.options.MaxJobs); maxJobs > 0 && attempts >= maxJobs || memory > w.options.MaxMemory {
		w.retirement.Do(func() {
			w.app.Logger().Info("willow: a worker has reached its bound of jobs or memory, and stops when the running jobs have finished",
				"jobs", attempts, "memory_bytes", cmp.Or(memory, memoryInUse()))
			w.stop()
		})
	}
}

// memoryInUse returns the bytes that the Go runtime has from the system. GOMEMLIMIT counts the same.
func memoryInUse() uint64 {
	samples := []metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}
