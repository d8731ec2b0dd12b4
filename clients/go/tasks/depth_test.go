package tasks_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/willow-project/willow/clients/go/tasks"
)

func TestDeeplyNestedInputReachesTheTaskAndItsFailureHandler(t *testing.T) {
	app, _, _ := start(t)
	inputs := make(chan string, 2)
	handler := tasks.Define(app, "report", func(_ context.Context, _ *tasks.Job, failure tasks.Failure) (struct{}, error) {
		inputs <- string(failure.Input)
		return struct{}{}, nil
	}, nil)
	task := tasks.Define(app, "fail", func(_ context.Context, job *tasks.Job, value json.RawMessage) (struct{}, error) {
		inputs <- string(value)
		return struct{}{}, job.GiveUp(errors.New("no"))
	}, &tasks.Options[json.RawMessage]{OnFailure: handler})
	text := strings.Repeat("[", 40) + strings.Repeat("]", 40)
	must(task.Enqueue(t.Context(), json.RawMessage(text), nil))
	equal(t, app.RunUntilEmpty(t.Context(), nil), nil)
	close(inputs)
	equal(t, []string{<-inputs, <-inputs}, []string{text, text})
}
