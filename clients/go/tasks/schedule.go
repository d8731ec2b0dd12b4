package tasks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

// racePause is the longest random pause that lets one of two workers go first.
const racePause = 200 * time.Millisecond

// A Schedule lets the server enqueue a job periodically, once per due time however many workers run.
type Schedule[In any] struct {
	// A cron expression, such as "0 3 * * *". A field for seconds may come first.
	Cron string
	// An IANA name, such as "Europe/Berlin". The default is UTC.
	TimeZone string
	// The input of each job.
	Input In
}

func (t *Task[In, Out]) setSchedule(schedule Schedule[In]) error {
	if schedule.Cron == "" {
		return errors.New(`its Schedule needs a Cron expression, such as "0 3 * * *"`)
	}
	job, err := t.newJob(schedule.Input, nil)
	if err != nil {
		return fmt.Errorf("its Schedule: %w", err)
	}
	job.Request.KeyValues[scheduleKey] = strings.TrimSpace(schedule.Cron + " " + schedule.TimeZone)
	t.schedule = &willow.SetScheduleRequest{Item: itemOf(job.Request), Cron: []string{schedule.Cron}, TimeZone: schedule.TimeZone}
	return nil
}

// applySchedules reconciles the schedules of a queue with those of its tasks.
func (a *App) applySchedules(ctx context.Context, log *slog.Logger, queue *willow.Queue, tasks []*definition) error {
	schedules := queue.Schedules()
	byTask, err := schedulesByTask(ctx, schedules)
	if isForbidden(err) && !slices.ContainsFunc(tasks, func(task *definition) bool { return task.schedule != nil }) {
		return nil
	} else if err != nil {
		return err
	}
	for name, found := range byTask {
		if !slices.ContainsFunc(a.declared(), func(task *definition) bool { return task.name == name && task.queue == queue.Name() }) {
			// Not a warning, because programs can share a queue.
			log.Info("willow: a schedule enqueues a task that this app does not have; "+
				"unless another program runs it, remove it with `willow schedule delete`", "key_values", found[0].KeyValues)
		}
	}
	for _, task := range tasks {
		log, existing := log.With("task", task.name), byTask[task.name]
		if task.schedule != nil {
			if err := applySchedule(ctx, log, schedules, *task.schedule, existing); err != nil {
				return task.wrap(fmt.Errorf("applying its schedule: %w", err))
			}
		} else if len(existing) > 0 {
			log.Warn("willow: the code no longer declares a schedule, but it still applies; remove it with `willow schedule delete`",
				"key_values", existing[0].KeyValues)
		}
	}
	return nil
}

// schedulesByTask returns the schedules that code has declared.
func schedulesByTask(ctx context.Context, schedules willow.Schedules) (map[any][]willow.Schedule, error) {
	byTask := map[any][]willow.Schedule{}
	// A condition would make the client warn of an unknown key while there are no schedules.
	for found, err := range schedules.All(ctx, &willow.Search{Limit: 1000}) {
		if err != nil {
			return nil, fmt.Errorf("reading the schedules: %w", err)
		}
		if task := found.KeyValues[taskKey]; task != nil && found.KeyValues[scheduleKey] != nil {
			byTask[task] = append(byTask[task], found)
		}
	}
	return byTask, nil
}

// applySchedule ends when the task has one schedule. Two versions that start together can each add one, or delete each other's.
func applySchedule(
	ctx context.Context, log *slog.Logger, schedules willow.Schedules, wanted willow.SetScheduleRequest, existing []willow.Schedule,
) error {
	declared, isPaused := wanted.Item.KeyValues[scheduleKey], false
	log = log.With("declared", declared)
	isCurrent := len(existing) == 1 && reflect.DeepEqual(normalized(existing[0].Item), normalized(wanted.Item))
	for try := range raceTries {
		if isOperators(log, declared, existing) || isCurrent {
			return nil
		}
		for _, found := range existing {
			isPaused, wanted.IfMissed = isPaused || found.Paused, found.IfMissed
		}
		err := replaceSchedules(ctx, log, schedules, wanted, existing, isPaused)
		if err != nil && !errors.Is(err, willow.ErrScheduleNotFound) {
			return err
		}
		if try > 0 {
			wait.For(ctx.Done(), rand.N(racePause))
		}
		byTask, err := schedulesByTask(ctx, schedules)
		existing = byTask[wanted.Item.KeyValues[taskKey]]
		if err != nil || len(existing) == 1 && (existing[0].Paused || !isPaused) {
			return err
		}
	}
	return errors.New("other clients keep changing it; start the worker again")
}

// isOperators reports whether an operator has changed the times of a schedule, and warns if so.
func isOperators(log *slog.Logger, declared any, existing []willow.Schedule) bool {
	for _, found := range existing {
		if !runsAt(found, found.KeyValues[scheduleKey]) && !runsAt(found, declared) {
			log.Warn("willow: an operator has changed a schedule, so it is kept; "+
				"declare the same times, or run `willow schedule delete` and restart the worker",
				"cron", found.Cron, "time_zone", found.TimeZone, "key_values", found.KeyValues)
			return true
		}
	}
	return false
}

// replaceSchedules deletes last, so that a crash loses neither schedule nor pause.
func replaceSchedules(
	ctx context.Context, log *slog.Logger, schedules willow.Schedules, wanted willow.SetScheduleRequest, existing []willow.Schedule,
	isPaused bool,
) error {
	keyValues := wanted.Item.KeyValues
	_, err := schedules.Set(ctx, wanted)
	if err == nil && isPaused {
		_, err = schedules.Pause(ctx, willow.ScheduleActionRequest{KeyValues: keyValues})
	}
	if err != nil {
		return err
	}
	for _, found := range existing {
		log.Info("willow: replacing a schedule with the declared one", "previous", normalized(found.Item))
		if maps.Equal(found.KeyValues, keyValues) {
			continue
		}
		err := schedules.Delete(ctx, willow.ScheduleActionRequest{KeyValues: found.KeyValues})
		if err != nil && !errors.Is(err, willow.ErrScheduleNotFound) {
			return err
		}
	}
	log.Info("willow: set a schedule", "paused", isPaused)
	return nil
}

// runsAt reports whether a schedule has the times of a declaration, which is "CRON" or "CRON TIME_ZONE".
func runsAt(schedule willow.Schedule, declaration any) bool {
	tidy := func(text string) string {
		return strings.TrimSuffix(strings.ToUpper(strings.Join(strings.Fields(text), " ")), " UTC")
	}
	return len(schedule.Cron) == 1 && tidy(schedule.Cron[0]+" "+schedule.TimeZone) == tidy(fmt.Sprint(declaration))
}

// normalized returns an item as generic JSON, in which the order of fields does not matter. The item was encoded or decoded before.
func normalized(item willow.NewItem) (fields map[string]any) {
	text, _ := json.Marshal(item)
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	_ = decoder.Decode(&fields)
	return fields
}
