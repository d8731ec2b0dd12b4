package tasks

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"

	willow "github.com/willow-project/willow/clients/go"
)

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
func applySchedules(ctx context.Context, log *slog.Logger, schedules willow.Schedules, tasks []*definition) error {
	byTask := map[any][]willow.Schedule{}
	// A condition would make the client warn of an unknown key while there are no schedules.
	for found, err := range schedules.All(ctx, &willow.Search{Limit: 1000}) {
		if isForbidden(err) && !slices.ContainsFunc(tasks, func(task *definition) bool { return task.schedule != nil }) {
			return nil
		} else if err != nil {
			return fmt.Errorf("reading the schedules: %w", err)
		}
		if task := found.KeyValues[taskKey]; found.KeyValues[scheduleKey] != nil {
			byTask[task] = append(byTask[task], found)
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

// applySchedule replaces the existing schedules of a task. It deletes last, so that a crash loses neither schedule nor pause.
func applySchedule(
	ctx context.Context, log *slog.Logger, schedules willow.Schedules, wanted willow.SetScheduleRequest, existing []willow.Schedule,
) error {
	keyValues, isPaused := wanted.Item.KeyValues, false
	log = log.With("declared", keyValues[scheduleKey])
	for _, found := range existing {
		if !runsAt(found, found.KeyValues[scheduleKey]) && !runsAt(found, keyValues[scheduleKey]) {
			log.Warn("willow: an operator has changed a schedule, so it is kept; "+
				"declare the same times, or run `willow schedule delete` and restart the worker",
				"cron", found.Cron, "time_zone", found.TimeZone, "key_values", found.KeyValues)
			return nil
		}
		isPaused, wanted.IfMissed = isPaused || found.Paused, found.IfMissed
	}
	if len(existing) == 1 && reflect.DeepEqual(normalized(existing[0].Item), normalized(wanted.Item)) {
		return nil
	}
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
