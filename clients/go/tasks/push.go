package tasks

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	willow "github.com/willow-project/willow/clients/go"
)

// PushHandler returns a receiver for `willow item work QUEUE --url URL --tasks`, so that the tasks run in a web server or a
// serverless function. It runs each job as a worker does, and declines those of unknown tasks. See [willow.PushHandler] for what
// needs a worker.
//
// It declares nothing: call [App.Apply] in each deployment. Only a merge connects to the server, to read its inputs.
func (a *App) PushHandler(options willow.PushOptions) (http.Handler, error) {
	options.Logger = cmp.Or(options.Logger, a.Logger())
	var unknown textSet
	return willow.PushHandler(func(ctx context.Context, queue string, item *willow.Item) error {
		name := taskOf(item.KeyValues)
		for _, task := range a.handled() {
			if slices.Contains(task.names(), name) {
				return task.runPushed(ctx, queue, item)
			}
		}
		if unknown.add(name) {
			a.Logger().Warn("willow: a pushed job waits for a version that has its task", "queue", queue, "task", name)
		}
		return willow.Decline(fmt.Errorf("it does not know the task `%s`", name))
	}, options)
}

func (d *definition) runPushed(ctx context.Context, queue string, item *willow.Item) error {
	job := d.jobOf(nil, queue, item)
	if err := (&servedTask{definition: d}).admit(job); err != nil {
		return err
	}
	return d.attempt(ctx, job, *d.handler.Load())
}
