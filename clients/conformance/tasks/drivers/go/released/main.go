// The driver of the first released Go task layer. It has only what the tests of mixed versions need.
package main

import (
	"context"
	"strconv"
	"time"

	"github.com/willow-project/willow/clients/conformance/tasks/drivers/go/protocol"
	"github.com/willow-project/willow/clients/go/tasks"
)

type input struct {
	Tenant string `json:"tenant"`
	N      int    `json:"n"`
	Does   string `json:"does"`
	Page   struct {
		Text string `json:"text"`
	} `json:"page"`
}

func work(_ context.Context, job *tasks.Job, in input) (string, error) {
	protocol.Send("run", map[string]any{"id": job.ID, "attempt": job.Attempt, "input": in})
	time.Sleep(50 * time.Millisecond)
	return strconv.Itoa(in.N), nil
}

func cron(context.Context, *tasks.Job, tasks.None) (tasks.None, error) { return tasks.None{}, nil }

func main() {
	app, declared := tasks.New(nil), map[string]*tasks.Task[input, string]{}
	var execute func(context.Context, protocol.Command) (any, error)
	for _, spec := range protocol.ReadApp().Tasks {
		if spec.Kind == "laps" {
			execute = protocol.DefineLaps(app, spec)
		} else if spec.Kind == "purge" {
			execute = protocol.DefinePurge(app, spec)
		} else if spec.Kind == "cron" {
			tasks.Define(app, spec.Name, cron, protocol.Options[tasks.None](spec))
		} else {
			declared[spec.Name] = tasks.Define(app, spec.Name, work, protocol.Options[input](spec))
		}
	}
	protocol.Main(app, func(command protocol.Command) (any, error) {
		if execute != nil {
			return execute(context.Background(), command)
		}
		handle, err := declared[command.Task].Enqueue(context.Background(), protocol.Decode[input](command.Input), nil)
		if err != nil {
			return nil, err
		}
		return handle.ID, nil
	})
}
