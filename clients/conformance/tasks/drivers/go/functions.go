package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/willow-project/willow/clients/conformance/tasks/drivers/go/protocol"
	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
)

type page struct {
	Text string `json:"text"`
}

type pageWithLang struct {
	Text string `json:"text"`
	Lang string `json:"lang"`
}

type input[N, Page any] struct {
	Tenant string `json:"tenant"`
	N      N      `json:"n"`
	Does   string `json:"does"`
	Page   Page   `json:"page"`
}

type inputWithDryRun[Page any] struct {
	input[int, Page]
	DryRun bool `json:"dry_run"`
}

// jobInput is any version of the input.
type jobInput interface {
	instructions() (does, result string)
}

func (in input[N, Page]) instructions() (does, result string) { return in.Does, fmt.Sprint(in.N) }

type mergeArguments struct {
	Separator string `json:"separator"`
}

type mergeInput = tasks.Merge[string, mergeArguments]

var (
	isRepaired atomic.Bool
	errDown    = errors.New("the provider is down")
)

func report(job *tasks.Job, input any) {
	protocol.Send("run", map[string]any{"id": job.ID, "attempt": job.Attempt, "is_last": job.IsLastAttempt(), "input": input})
}

func act[In jobInput](_ context.Context, job *tasks.Job, in In) (string, error) {
	report(job, in)
	does, result := in.instructions()
	if isRepaired.Load() {
		return result, nil
	}
	switch does {
	case "work":
		time.Sleep(50 * time.Millisecond)
	case "hang":
		for !isRepaired.Load() {
			time.Sleep(20 * time.Millisecond)
		}
	case "fail":
		job.Logger().Warn("about to fail")
		return "", errDown
	case "return too much":
		return strings.Repeat("x", 1_100_000), nil
	case "snooze too long":
		return "", job.Snooze(4000 * 24 * time.Hour)
	case "swallow snooze":
		_ = job.Snooze(time.Hour)
	case "overloaded":
		return "", job.Overloaded(time.Hour)
	case "down":
		return "", job.Down(time.Hour, willow.ForLimit("partner api"))
	case "swallow overloaded":
		_ = job.Overloaded(time.Hour)
	case "use":
		return result, job.ReportUsage(willow.Costs{"tokens": 2000})
	case "snooze in group":
		return "", errors.Join(job.Snooze(time.Hour))
	case "give up in group":
		return "", errors.Join(job.GiveUp(errors.New("it is hopeless")))
	}
	return result, nil
}

func batch(_ context.Context, _ []*tasks.Job, inputs []input[int, page]) ([]tasks.Result[string], error) {
	results := make([]tasks.Result[string], len(inputs))
	for i, in := range inputs {
		if in.Does != "" {
			results[i].Err = errDown
		} else {
			results[i].Output = fmt.Sprintf("%d of %d", in.N, len(inputs))
		}
	}
	return results, nil
}

func merge(_ context.Context, job *tasks.Job, in mergeInput) (string, error) {
	report(job, map[string]any{"results": in.Results, "separator": in.Args.Separator})
	return strings.Join(in.Results, in.Args.Separator), nil
}

func mergePages[Page any](_ context.Context, job *tasks.Job, in tasks.Merge[Page, mergeArguments]) (tasks.None, error) {
	report(job, in.Results)
	return tasks.None{}, nil
}

func handleFailure(_ context.Context, job *tasks.Job, failure tasks.Failure) (tasks.None, error) {
	report(job, map[string]any{
		"id": failure.ID, "task": failure.Task, "queue": failure.Queue, "keys": failure.Keys,
		"reason": failure.Reason, "death": failure.Death, "attempts": failure.Attempts, "input": failure.Input,
	})
	return tasks.None{}, nil
}

func cron(_ context.Context, job *tasks.Job, _ tasks.None) (tasks.None, error) {
	report(job, nil)
	return tasks.None{}, nil
}

func echo(_ context.Context, job *tasks.Job, in values) (values, error) {
	report(job, in.describe())
	return in, nil
}
