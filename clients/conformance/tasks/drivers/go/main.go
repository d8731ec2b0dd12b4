// The driver of the Go task layer.
package main

import (
	"context"
	"fmt"
	"net/http/httptest"
	"slices"
	"time"

	"github.com/willow-project/willow/clients/conformance/tasks/drivers/go/protocol"
	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
)

type executor = func(context.Context, protocol.Command) (any, error)

var (
	appSpec   = protocol.ReadApp()
	app       = tasks.New(&tasks.Config{Name: appSpec.Name, Version: appSpec.Version})
	executors = map[string]executor{}
	handlers  = map[string]*tasks.Task[tasks.Failure, tasks.None]{}
	merges    = map[string]*tasks.Task[mergeInput, string]{}
)

func main() {
	for _, spec := range appSpec.Tasks {
		declare(spec)
	}
	protocol.Main(app, execute)
}

func declare(spec protocol.Task) {
	hasDryRun, hasLang := slices.Contains(spec.Knows, "dry_run"), slices.Contains(spec.Knows, "page.lang")
	switch {
	case spec.Kind == "batch":
		options := optionsOf[input[int, page]](spec)
		options.Batch = willow.Batch{Size: 3, Wait: time.Hour}
		executors[spec.Name] = executorOf(tasks.DefineBatch(app, spec.Name, batch, options))
	case spec.Kind == "merge":
		merges[spec.Name] = define(spec, merge)
	case spec.Kind == "page_merge" && hasLang:
		define(spec, mergePages[pageWithLang])
	case spec.Kind == "page_merge":
		define(spec, mergePages[page])
	case spec.Kind == "handler":
		handlers[spec.Name] = define(spec, handleFailure)
	case spec.Kind == "cron":
		define(spec, cron)
	case spec.Kind == "laps":
		executors[spec.Name] = protocol.DefineLaps(app, spec)
	case spec.Kind == "purge":
		executors[spec.Name] = protocol.DefinePurge(app, spec)
	case spec.Kind == "values":
		define(spec, echo)
	case spec.NIsText:
		define(spec, act[input[string, page]])
	case hasDryRun && hasLang:
		define(spec, act[inputWithDryRun[pageWithLang]])
	case hasDryRun:
		define(spec, act[inputWithDryRun[page]])
	case hasLang:
		define(spec, act[input[int, pageWithLang]])
	default:
		define(spec, act[input[int, page]])
	}
}

func define[In, Out any](spec protocol.Task, work func(context.Context, *tasks.Job, In) (Out, error)) *tasks.Task[In, Out] {
	task := tasks.Declare[In, Out](app, spec.Name, optionsOf[In](spec))
	if !spec.Remote {
		task.Implement(work)
	}
	executors[spec.Name] = executorOf(task)
	return task
}

func optionsOf[In any](spec protocol.Task) *tasks.Options[In] {
	options := protocol.Options[In](spec)
	options.Aliases, options.IgnoreFields = spec.Aliases, spec.IgnoreFields
	for i, given := range spec.Limits {
		limit := &options.Limits[i]
		limit.Adaptive, limit.Pace, limit.Burst = given.Adaptive, given.Pace, given.Burst
		if given.Cost {
			limit.Unit, limit.Cost = "tokens", func(in In) int { return any(in).(input[int, page]).N }
		}
	}
	if spec.OnFailure != "" {
		options.OnFailure = handlers[spec.OnFailure]
	}
	if spec.IfOverlapping != "" {
		options.Schedule.IfOverlapping = willow.IfOverlapping(spec.IfOverlapping)
	}
	return options
}

func execute(command protocol.Command) (any, error) {
	ctx := context.Background()
	switch command.Do {
	case "repair":
		isRepaired.Store(true)
		return nil, nil
	case "handler":
		return serveHandler(command.Secrets)
	case "declaration":
		return app.Declaration(), nil
	case "apply":
		return app.ApplyDeclaration(ctx, &tasks.ApplyOptions{DryRun: command.DryRun})
	}
	return executors[command.Task](ctx, command)
}

// serveHandler returns the URL of a server that runs until the driver ends.
func serveHandler(secrets []string) (string, error) {
	handler, err := app.PushHandler(willow.PushOptions{Secrets: secrets})
	if err != nil {
		return "", err
	}
	return httptest.NewServer(handler).URL, nil
}

func executorOf[In, Out any](task *tasks.Task[In, Out]) executor {
	return func(ctx context.Context, command protocol.Command) (any, error) {
		switch command.Do {
		case "enqueue":
			return idOf(task.Enqueue(ctx, inputOf[In](command.Input), nil))
		case "enqueue_many":
			handles, err := task.EnqueueMany(ctx, protocol.Decode[[]In](command.Inputs), nil)
			var ids []willow.ID
			for _, handle := range handles {
				ids = append(ids, handle.ID)
			}
			return ids, err
		case "map":
			member, inputs := any(task).(*tasks.Task[In, string]), protocol.Decode[[]In](command.Inputs)
			arguments, options := mergeArguments{command.Separator}, &tasks.MapOptions{ID: command.ID}
			return idOf(tasks.MapThenWith(ctx, member, inputs, merges[command.Merge], arguments, options))
		}
		return useHandle(ctx, task.Handle(willow.ID(command.ID)), command.Do)
	}
}

func useHandle[Out any](ctx context.Context, handle *tasks.Handle[Out], do string) (any, error) {
	switch do {
	case "result":
		result, err := handle.Result(ctx)
		if native, isValues := any(result).(values); isValues {
			return native.describe(), err
		}
		return result, err
	case "progress":
		return handle.Progress(ctx)
	case "logs":
		return handle.Logs(ctx)
	case "cancel":
		return nil, handle.Cancel(ctx)
	case "retry":
		return nil, handle.Retry(ctx)
	}
	return nil, fmt.Errorf("there is no command %s", do)
}

func inputOf[In any](data []byte) (in In) {
	if native, isValues := any(&in).(*values); isValues {
		*native = protocol.Decode[description](data).values()
		return in
	}
	return protocol.Decode[In](data)
}

func idOf[Out any](handle *tasks.Handle[Out], err error) (any, error) {
	if err != nil {
		return nil, err
	}
	return handle.ID, nil
}
