package main

import (
	"context"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
)

// willowQueue uses package tasks. Only the concurrency is not the default.
type willowQueue struct {
	app   *tasks.App
	task  *tasks.Task[Email, tasks.None]
	queue *willow.Queue
}

func openWillow(_ context.Context, url, name string) (queue, error) {
	client, err := willow.New(url)
	if err != nil {
		return nil, err
	}
	app := tasks.New(&tasks.Config{Queue: name})
	app.SetClient(client)
	return willowQueue{app, tasks.Declare[Email, tasks.None](app, "email", nil), client.Queue(name)}, nil
}

func (q willowQueue) enqueue(ctx context.Context, input Email) error {
	_, err := q.task.Enqueue(ctx, input, nil)
	return err
}

func (q willowQueue) fill(ctx context.Context, count int) error {
	inputs := make([]Email, count)
	for i := range inputs {
		inputs[i] = email(i)
	}
	_, err := q.task.EnqueueMany(ctx, inputs, nil)
	return err
}

func (q willowQueue) start(ctx context.Context, work func(Email)) (func() error, error) {
	q.task.Implement(func(_ context.Context, _ *tasks.Job, input Email) (tasks.None, error) {
		work(input)
		return tasks.None{}, nil
	})
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- q.app.Run(ctx, &tasks.WorkerOptions{Concurrency: slots}) }()
	return func() error { stop(); return <-ended }, nil
}

func (q willowQueue) unfinished(ctx context.Context) (int, error) {
	info, err := q.queue.Get(ctx)
	if err != nil {
		return 0, err
	}
	return int(info.Counts.Waiting + info.Counts.Delayed + info.Counts.InFlight + info.DeadLetters), nil
}
