// Package protocol has what the drivers for the current and the released client share.
package protocol

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/willow-project/willow/clients/go/tasks"
)

// App is what the driver must declare. harness/spec.py describes the fields.
type App struct {
	Name, Version string
	Tasks         []Task
}

type Task struct {
	Name, Kind, Queue, Schedule string
	Knows, Aliases              []string
	Remote                      bool
	Retries                     *int
	NIsText                     bool     `json:"n_is_text"`
	IgnoreFields                []string `json:"ignore_fields"`
	Backoff                     Millis   `json:"backoff_ms"`
	Timeout                     Millis   `json:"timeout_ms"`
	Lease                       Millis   `json:"lease_ms"`
	OnFailure                   string   `json:"on_failure"`
	IfOverlapping               string   `json:"if_overlapping"`
	Limits                      []struct {
		Limit, Burst         int
		Window               Millis `json:"per_ms"`
		Per, Name            string
		Adaptive, Pace, Cost bool
	}
}

type Millis int

func (m Millis) duration() time.Duration { return time.Duration(m) * time.Millisecond }

type Command struct {
	Do, Task, ID, Merge, Separator string
	Input, Inputs                  json.RawMessage
	DryRun                         bool `json:"dry_run"`
	Secrets                        []string
}

// Decode panics if the runner has sent something else than a T.
func Decode[T any](data []byte) (value T) {
	if err := json.Unmarshal(data, &value); err != nil {
		panic(err)
	}
	return value
}

func ReadApp() App { return Decode[App]([]byte(os.Getenv("CONFORMANCE_APP"))) }

// Options returns the options that the released client has, too.
func Options[In any](task Task) *tasks.Options[In] {
	options := &tasks.Options[In]{
		Queue: task.Queue, Retries: task.Retries,
		Backoff: task.Backoff.duration(), Timeout: task.Timeout.duration(), Lease: task.Lease.duration(),
	}
	for _, given := range task.Limits {
		limit := tasks.Limit[In]{Concurrency: given.Limit, Name: given.Name}
		if given.Window > 0 {
			limit.Concurrency, limit.Rate, limit.Window = 0, given.Limit, given.Window.duration()
		}
		if given.Per != "" {
			limit.Per = []string{given.Per}
		}
		options.Limits = append(options.Limits, limit)
	}
	if task.Schedule != "" {
		options.Schedule = &tasks.Schedule[In]{Cron: task.Schedule}
	}
	return options
}

// A Lap is a result with a duration.
type Lap struct {
	Took time.Duration `json:"took"`
}

// DefineLaps declares tasks whose results have durations, and returns their executor. "enqueue" adds a single job, a merge of
// laps and one of bare durations. "result" returns their results in seconds.
func DefineLaps(app *tasks.App, spec Task) func(context.Context, Command) (any, error) {
	lap := define(app, spec, "lap", func(seconds int) Lap { return Lap{time.Duration(seconds) * time.Second} })
	bare := define(app, spec, "bare", func(seconds int) time.Duration { return time.Duration(seconds) * time.Second })
	laps := define(app, spec, "laps", func(laps []Lap) Lap { return Lap{laps[0].Took + laps[1].Took} })
	bares := define(app, spec, "bares", func(all []time.Duration) Lap { return Lap{all[0] + all[1]} })
	var handles []*tasks.Handle[Lap]
	return func(ctx context.Context, command Command) (any, error) {
		var replies []any
		if command.Do == "enqueue" {
			inputs := []int{10, 20}
			handles = []*tasks.Handle[Lap]{
				must(lap.Enqueue(ctx, 30, nil)),
				must(tasks.MapThen(ctx, lap, inputs, laps, nil)), must(tasks.MapThen(ctx, bare, inputs, bares, nil)),
			}
		}
		for _, handle := range handles {
			if command.Do == "enqueue" {
				replies = append(replies, handle.ID)
			} else if result, err := handle.Result(ctx); err != nil {
				return nil, err
			} else {
				replies = append(replies, result.Took.Seconds())
			}
		}
		return replies, nil
	}
}

type purgeInput struct {
	Tenant   string `json:"tenant"`
	DryRun   bool   `json:"dry_run"`
	KeepDays int    `json:"keep_days"`
	// The releases encode a duration differently.
	Pause time.Duration `json:"pause,omitempty"`
}

// DefinePurge declares a task of the kind "purge" and its merge, and returns their executor.
func DefinePurge(app *tasks.App, spec Task) func(context.Context, Command) (any, error) {
	purge := tasks.Define(app, spec.Name, func(_ context.Context, job *tasks.Job, in purgeInput) (string, error) {
		Send("run", map[string]any{"id": job.ID, "input": in})
		return in.Tenant, nil
	}, Options[purgeInput](spec))
	join := define(app, spec, "join", func(results []string) string { return strings.Join(results, "+") })
	return func(ctx context.Context, command Command) (_ any, err error) {
		var handle *tasks.Handle[string]
		if command.Do == "purge" {
			handle, err = purge.Enqueue(ctx, Decode[purgeInput](command.Input), &tasks.EnqueueOptions{IdempotencyKey: command.ID})
		} else {
			handle, err = tasks.MapThen(ctx, purge, Decode[[]purgeInput](command.Inputs), join, &tasks.MapOptions{ID: command.ID})
		}
		if err != nil {
			return nil, err
		}
		return handle.ID, nil
	}
}

func define[In, Out any](app *tasks.App, spec Task, name string, work func(In) Out) *tasks.Task[In, Out] {
	return tasks.Define(app, name, func(_ context.Context, _ *tasks.Job, in In) (Out, error) { return work(in), nil }, Options[In](spec))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Send writes one message to the runner.
func Send(kind string, value any) {
	text, err := json.Marshal(map[string]any{kind: value})
	if err != nil {
		panic(err)
	}
	fmt.Printf("@driver %s\n", text)
}

// Main answers commands until the runner has gone. Without the argument "produce", it is a worker, too.
func Main(app *tasks.App, execute func(Command) (any, error)) {
	serve := func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			if reply, err := execute(Decode[Command](lines.Bytes())); err != nil {
				Send("error", err.Error())
			} else {
				Send("reply", reply)
			}
		}
		os.Exit(1)
	}
	if len(os.Args) == 2 && os.Args[1] == "produce" {
		serve()
	}
	go serve()
	app.Main()
}
