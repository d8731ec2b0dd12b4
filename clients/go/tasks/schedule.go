package tasks

import (
	"errors"
	"fmt"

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
	// With [willow.IfOverlappingSkip], a run is left out while the previous job waits or runs.
	IfOverlapping willow.IfOverlapping
}

func (t *Task[In, Out]) setSchedule(schedule Schedule[In]) error {
	if schedule.Cron == "" {
		return errors.New(`its Schedule needs a Cron expression, such as "0 3 * * *"`)
	}
	job, err := t.newJob(schedule.Input, nil)
	if err != nil {
		return fmt.Errorf("its Schedule: %w", err)
	}
	t.schedule = &willow.DeclaredSchedule{
		Queue: t.queue, Item: itemOf(job.Request),
		Cron: []string{schedule.Cron}, TimeZone: schedule.TimeZone, IfOverlapping: schedule.IfOverlapping,
	}
	return nil
}
