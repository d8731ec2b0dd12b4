package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	willow "github.com/willow-project/willow/clients/go"
)

var errNoTasks = errors.New("the app has no task with a function; call Define or Implement before starting the worker")

// Declaration returns what the app tells the server about its tasks that have a function, with their limits and schedules.
func (a *App) Declaration() willow.Declaration {
	declaration := willow.Declaration{App: a.config.Name, Version: a.config.Version, Pool: a.config.Pool}
	tasks, queues := a.handled(), []string(nil)
	// The default version is a hash, which must not depend on the order of initialization.
	slices.SortFunc(tasks, func(a, b *definition) int { return cmp.Compare(a.name, b.name) })
	for _, task := range tasks {
		settings := task.template.Declared
		declaration.Tasks = append(declaration.Tasks, willow.DeclaredTask{
			Name: task.name, Queue: task.queue, Aliases: task.aliases,
			Fields: task.shape.PathsWith(task.resultsShape), Schema: task.shape.Schema,
			MaxAttempts: settings.MaxAttempts, Backoff: settings.Backoff, Lease: optionalMillis(settings.Lease.Duration()), MaxRuntime: settings.MaxRuntime,
			OnFailure: settings.OnFailure, Limits: task.declaredLimits,
		})
		if task.schedule != nil {
			declaration.Schedules = append(declaration.Schedules, *task.schedule)
		}
		if keep := optionalMillis(a.config.KeepResults); keep != nil && !slices.Contains(queues, task.queue) {
			queues = append(queues, task.queue)
			declaration.Queues = append(declaration.Queues, willow.CreateQueueRequest{Name: task.queue, KeepResults: keep})
		}
	}
	return declaration
}

// ApplyOptions are the settings of [App.ApplyDeclaration].
type ApplyOptions struct {
	// Only returns the changes.
	DryRun bool
}

// ApplyDeclaration puts the declaration in force without a worker, and returns the changes and problems. options can be nil.
func (a *App) ApplyDeclaration(ctx context.Context, options *ApplyOptions) (*willow.ApplyReply, error) {
	request := willow.ApplyRequest{Declaration: a.Declaration(), DryRun: orZero(options).DryRun}
	if len(request.Declaration.Tasks) == 0 {
		return nil, errNoTasks
	}
	client, err := a.Client()
	if err != nil {
		return nil, err
	}
	reply, err := client.Apps().Apply(ctx, request)
	return reply, explainOldServer(err)
}

// Apply is [App.ApplyDeclaration] that logs the changes and problems. It fails if the server could not apply a part. A worker
// also applies the declaration, so this is for deployments without a running worker, or whose workers lack the permissions.
func (a *App) Apply(ctx context.Context) error {
	reply, err := a.ApplyDeclaration(ctx, nil)
	if err != nil {
		return err
	}
	a.logOutcome(reply.Changes, reply.Problems, new(textSet))
	return failuresAmong(reply.Problems)
}

// failuresAmong leaves out the problems that are somebody's decision, such as an operator's override.
func failuresAmong(problems []willow.DeclarationProblem) (err error) {
	for _, problem := range problems {
		if problem.Kind == willow.DeclarationProblemKindFailed || problem.Kind == willow.DeclarationProblemKindUnauthorized {
			err = errors.Join(err, fmt.Errorf("applying the declaration: %s", problem.Detail))
		}
	}
	return err
}

func (a *App) logOutcome(changes []willow.DeclarationChange, problems []willow.DeclarationProblem, logged *textSet) {
	for _, change := range changes {
		a.Logger().Info("willow: the declaration has made a change",
			"action", change.Action, "kind", change.Kind, "name", change.Name, "before", change.Before, "after", change.After)
	}
	for _, problem := range problems {
		if logged.add(problem.Detail) {
			a.Logger().Warn("willow: the declaration has a problem", "kind", problem.Kind, "detail", problem.Detail)
		}
	}
}

// maxTexts bounds a textSet, whose texts may quote the input of jobs.
const maxTexts = 1000

// A textSet has the texts that were logged.
type textSet struct {
	mutex sync.Mutex
	texts map[string]bool
}

// add reports whether a text is new.
func (s *textSet) add(text string) bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.texts[text] {
		return false
	}
	if s.texts == nil || len(s.texts) == maxTexts {
		s.texts = map[string]bool{}
	}
	s.texts[text] = true
	return true
}
