package main

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hibiken/asynq"
)

// asynqQueue differs from the defaults in the concurrency, in a pool with a connection for each slot, and in polling an empty
// queue every 50 ms, which only shortens the shutdown.
type asynqQueue struct {
	name   string
	redis  asynq.RedisConnOpt
	client *asynq.Client
}

func openAsynq(_ context.Context, url, name string) (queue, error) {
	redis, err := asynq.ParseRedisURI(url)
	if err != nil {
		return nil, err
	}
	if single, isSingle := redis.(asynq.RedisClientOpt); isSingle {
		single.PoolSize = slots + 4
		redis = single
	}
	return asynqQueue{name, redis, asynq.NewClient(redis)}, nil
}

func (q asynqQueue) enqueue(ctx context.Context, input Email) error {
	payload, err := json.Marshal(input)
	if err == nil {
		_, err = q.client.EnqueueContext(ctx, asynq.NewTask("email", payload), asynq.Queue(q.name))
	}
	return err
}

func (q asynqQueue) fill(ctx context.Context, count int) error {
	return enqueueAll(ctx, q, count, slots)
}

func (q asynqQueue) start(_ context.Context, work func(Email)) (func() error, error) {
	server := asynq.NewServer(q.redis, asynq.Config{
		Concurrency: slots, Queues: map[string]int{q.name: 1}, LogLevel: asynq.WarnLevel, TaskCheckInterval: 50 * time.Millisecond,
	})
	err := server.Start(asynq.HandlerFunc(func(_ context.Context, task *asynq.Task) error {
		var input Email
		err := json.Unmarshal(task.Payload(), &input)
		if err == nil {
			work(input)
		}
		return err
	}))
	return func() error { server.Shutdown(); return nil }, err
}

func (q asynqQueue) unfinished(context.Context) (int, error) {
	inspector := asynq.NewInspector(q.redis)
	defer inspector.Close()
	info, err := inspector.GetQueueInfo(q.name)
	if err != nil {
		return 0, err
	}
	return info.Size, nil
}
