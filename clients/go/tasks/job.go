package tasks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"reflect"
	"sync/atomic"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/workers"
	"github.com/willow-project/willow/clients/go/tasks/internal/local"
	"github.com/willow-project/willow/clients/go/tasks/internal/wire"
)

// A Job is one attempt to run a task.
type Job struct {
	// The names of its task and its queue.
	Task, Queue string
	// Its id, which is the same in all attempts. Empty in [Task.Call].
	ID willow.ID
	// The number of this attempt, from 1.
	Attempt int
	// The underlying item, with its key values, costs and raw data.
	Item *willow.Item

	task *definition
	// A job has a worker, or a local attempt in Task.Call, or neither if it was pushed.
	worker *worker
	local  *local.Attempt
	// The error of the latest call of Snooze, GiveUp or a signal.
	decision atomic.Pointer[error]
}

func (d *definition) jobOf(w *worker, queue string, item *willow.Item) *Job {
	return &Job{Task: d.name, Queue: queue, ID: item.Item, Attempt: int(item.Attempt), Item: item, task: d, worker: w}
}

// Logger returns a logger whose lines name the queue, the job, its key values and the attempt. The server keeps the end of
// what it logs: see [WorkerOptions.KeepLogs] and [Handle.Logs].
func (j *Job) Logger() *slog.Logger { return workers.LogsOf(j.Item.Context()).Tee(j.workerLogger()) }

// workerLogger is for the lines of the worker itself, which are no part of the attempt's logs.
func (j *Job) workerLogger() *slog.Logger {
	return j.task.app.Logger().With("queue", j.Queue, "item", j.ID, "key_values", j.Item.KeyValues, "attempt", j.Attempt)
}

// IsLastAttempt reports whether the job becomes a dead letter if this attempt fails.
func (j *Job) IsLastAttempt() bool { return j.Item.LastAttempt }

// Snooze postpones the job without counting an attempt. Return its error: the job is snoozed whatever the function returns. With
// [willow.PauseKey], it also pauses the queue's other jobs with the same value of that key.
func (j *Job) Snooze(delay time.Duration, options ...willow.SnoozeOption) error {
	j.local.Record(func() { j.local.Snoozed = &delay })
	return j.decide(willow.Snooze(delay, options...))
}

// Overloaded is [Job.Snooze] that also lowers the job's adaptive limits: see [willow.Overloaded].
func (j *Job) Overloaded(retryAfter time.Duration, options ...willow.SignalOption) error {
	return j.signal(willow.Overloaded(retryAfter, options...))
}

// Down is [Job.Snooze] that also counts towards the circuit breakers of the job's adaptive limits: see [willow.Down].
func (j *Job) Down(retryAfter time.Duration, options ...willow.SignalOption) error {
	return j.signal(willow.Down(retryAfter, options...))
}

// SignalOf calls [Job.Overloaded] or [Job.Down] if the result of an HTTP request says so, and otherwise returns nil: see
// [willow.SignalOf].
func (j *Job) SignalOf(response *http.Response, err error, options ...willow.SignalOption) error {
	return j.signal(willow.SignalOf(response, err, options...))
}

func (j *Job) signal(signal error) error {
	if signal == nil {
		return nil
	}
	j.local.Record(func() { j.local.Snoozed = nil })
	return j.decide(signal)
}

// RetryIn logs a failure, and returns the error that retries the job after this delay instead of its backoff. It revokes an
// earlier call of [Job.Snooze], [Job.GiveUp] or a signal.
func (j *Job) RetryIn(delay time.Duration, cause error) error {
	j.workerLogger().Warn("willow: a job has failed", "error", cause, "retry_in", delay)
	j.decision.Store(nil)
	return willow.RetryIn(delay, cause)
}

// GiveUp logs a failure, and makes the job a dead letter without further attempts. Return its error: the job fails whatever the
// function returns.
func (j *Job) GiveUp(cause error) error { return j.decide(j.giveUp(cause)) }

func (j *Job) giveUp(cause error) error {
	j.workerLogger().Error("willow: a job has failed, and is not retried", "error", cause)
	return willow.GiveUp(cause)
}

func (j *Job) decide(decision error) error {
	j.decision.Store(&decision)
	return decision
}

// outcome returns how the attempt ends if its function or middleware has returned this error. They may have dropped a decision,
// or formatted it with %v.
func (j *Job) outcome(err error) error {
	if decision := j.decision.Load(); decision != nil && !errors.Is(err, *decision) {
		return *decision
	}
	return err
}

// decline leaves the job to another version of its task. It logs each reason once, because such a job comes back.
func (j *Job) decline(cause error) error {
	isInvalid := errors.Is(cause, ErrInvalidInput)
	if j.local == nil && j.task.declined.add(cause.Error()) {
		message := "willow: a job waits for a worker of another version"
		if isInvalid {
			message = "willow: a job has invalid input; unless another version may accept it, it is not retried"
		}
		j.workerLogger().Warn(message, "error", cause)
	}
	if isInvalid {
		return willow.DeclineInput(j.task.shape.Schema, cause)
	}
	return willow.Decline(cause)
}

// Used reports the real cost of this attempt, which replaces the estimate of the task's Cost function under rate limits. If the
// task has costs in several units, use [Job.ReportUsage].
func (j *Job) Used(amount int) error {
	units := j.task.meteredUnits
	switch {
	case len(units) != 1:
		return fmt.Errorf("Used needs exactly one unit with a Cost function, but the task has %q; use ReportUsage", units)
	case amount < 0:
		return fmt.Errorf("the usage %d is negative; report the total of this attempt", amount)
	}
	return j.ReportUsage(willow.Costs{units[0]: uint64(amount)})
}

// ReportUsage is [Job.Used] by unit.
func (j *Job) ReportUsage(used willow.Costs) error {
	if err := j.Item.ReportUsage(used); err != nil {
		return err
	}
	j.local.Record(func() {
		if j.local.Used == nil {
			j.local.Used = willow.Costs{}
		}
		maps.Copy(j.local.Used, used)
	})
	return nil
}

// Progress shows a text such as "40%" in the console and in [Handle.Status]. It never blocks.
func (j *Job) Progress(text string) {
	j.local.Record(func() { j.local.Progress = append(j.local.Progress, text) })
	j.Item.Report(text)
}

// SaveCheckpoint stores up to 64 KiB of JSON for later attempts.
func (j *Job) SaveCheckpoint(ctx context.Context, state any) error {
	err := j.Item.SaveCheckpoint(ctx, state)
	if err == nil {
		j.local.Record(func() { j.local.Checkpoint, err = json.Marshal(state) })
	}
	return err
}

// LoadCheckpoint decodes the last state that an earlier attempt has saved. If there is none, the value stays as it is.
func (j *Job) LoadCheckpoint(into any) error { return j.Item.DecodeCheckpoint(into) }

// input returns the JSON of the input. A failure handler and a merge get more than the item's data.
func (j *Job) input(ctx context.Context, of reflect.Type) ([]byte, error) {
	if j.task.isHandler && j.Item.Failure != nil {
		return json.Marshal(failureOf(j.Item))
	}
	if len(j.Item.AfterGroups) == 0 {
		data, err := j.Item.Bytes()
		return wire.WithDefaults(data, j.Item.Defaults, of), err
	}
	client, err := j.client()
	if err != nil {
		return nil, err
	}
	outputs := []json.RawMessage{}
	for _, keyValues := range j.Item.AfterGroups {
		group := client.ItemGroup(keyValues)
		if err := j.checkEnded(ctx, group); err != nil {
			return nil, err
		}
		more, err := outputsOf(ctx, group)
		_, hasFailed := errors.AsType[*willow.NotDoneError](err)
		if _, isLost := errors.AsType[*willow.OutputError](err); isLost || hasFailed {
			return nil, j.giveUp(err)
		} else if err != nil {
			return nil, err
		}
		outputs = append(outputs, more...)
	}
	if err := j.admitResults(ctx, outputs); err != nil {
		return nil, err
	}
	if !j.task.hasArguments {
		return json.Marshal(outputs)
	}
	arguments := jsonOf(j.Item)
	if len(arguments) == 0 || string(arguments) == null {
		arguments = json.RawMessage("{}")
	}
	if of.Kind() == reflect.Pointer {
		of = of.Elem()
	}
	field, _ := of.FieldByName("Args")
	arguments = wire.WithDefaults(arguments, j.Item.Defaults, field.Type)
	return json.Marshal(Merge[json.RawMessage, json.RawMessage]{outputs, arguments})
}

func (j *Job) client() (*willow.Client, error) {
	if j.worker != nil {
		return j.worker.client, nil
	}
	return j.task.app.Client()
}

// admitResults declines a merge whose results have a field that only another version of the task declares.
func (j *Job) admitResults(ctx context.Context, outputs []json.RawMessage) error {
	if j.worker == nil {
		// Only a registration tells the fields of other versions.
		return nil
	}
	var results any = outputs
	if j.task.hasArguments {
		results = mergeResults[json.RawMessage]{outputs}
	}
	shape := j.task.resultsShape
	data, err := json.Marshal(results)
	if err != nil || shape.KnowsAll(data) {
		return err
	}
	// The version that has run the members may have registered after this worker's last heartbeat.
	otherFields, err := j.worker.currentOtherFields(ctx, j.task)
	if err != nil {
		j.workerLogger().Warn("willow: a merge waits, because its worker cannot renew its registration", "error", err)
		return willow.Snooze(earlyMergeSnooze)
	}
	for _, path := range otherFields {
		if !shape.Knows(path) && wire.Has(data, path) {
			return j.decline(fmt.Errorf("it does not know the field `%s`", path))
		}
	}
	return nil
}

// earlyMergeSnooze is the time between two checks of a merge that cannot run yet.
const earlyMergeSnooze = 5 * time.Second

// checkEnded holds back a merge that an operator has rescheduled before its group has ended, or even has all its members.
func (j *Job) checkEnded(ctx context.Context, handle *willow.ItemGroupHandle) error {
	group, err := handle.Get(ctx)
	switch {
	case err != nil:
		return err
	case group.EndedAgo == nil:
		return willow.Snooze(earlyMergeSnooze)
	case !group.Sealed:
		return j.giveUp(errors.New("cannot merge: the map has ended before all its jobs were enqueued"))
	}
	return nil
}

// warnOfEscape warns once per task. A job of an older producer, or from the command line, may lack what a limit counts.
func (j *Job) warnOfEscape() {
	if missing := j.task.missingIn(j.Item); missing != "" && !j.task.hasEscaped.Swap(true) {
		j.workerLogger().Warn("willow: a job escapes a limit; declare the same limits in its producer", "missing", missing)
	}
}

// jsonOf returns the data of an item, if that is JSON. The server delivers JSON with more than 32 levels in base64.
func jsonOf(item *willow.Item) json.RawMessage {
	if item.Data == nil && item.ContentType == "application/json" {
		if data, err := item.Bytes(); err == nil && json.Valid(data) {
			return data
		}
	}
	return item.Data
}
