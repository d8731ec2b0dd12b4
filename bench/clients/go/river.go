package main

import (
	"context"
	"log/slog"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

// Kind names the job for River.
func (Email) Kind() string { return "email" }

// riverQueue differs from the defaults in a pool with a connection for each slot, and in the shortest FetchCooldown and
// FetchPollInterval of the worker, 1 ms. The default cooldown of 100 ms would allow 32 slots only 320 jobs per second.
type riverQueue struct {
	name   string
	pool   *pgxpool.Pool
	client *river.Client[pgx.Tx]
}

func openRiver(ctx context.Context, url, name string) (queue, error) {
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	config.MaxConns = slots + 4
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	migrator, err := rivermigrate.New(riverpgxv5.New(pool), &rivermigrate.Config{Logger: slog.Default()})
	if err != nil {
		return nil, err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, err
	}
	client, err := river.NewClient(riverpgxv5.New(pool), &river.Config{Logger: slog.Default()})
	return riverQueue{name, pool, client}, err
}

func (q riverQueue) enqueue(ctx context.Context, input Email) error {
	_, err := q.client.Insert(ctx, input, &river.InsertOpts{Queue: q.name})
	return err
}

func (q riverQueue) fill(ctx context.Context, count int) error {
	jobs := make([]river.InsertManyParams, count)
	for i := range jobs {
		jobs[i] = river.InsertManyParams{Args: email(i), InsertOpts: &river.InsertOpts{Queue: q.name}}
	}
	_, err := q.client.InsertManyFast(ctx, jobs)
	if err == nil {
		// In production, autovacuum would have given the planner its statistics.
		_, err = q.pool.Exec(ctx, "VACUUM ANALYZE river_job")
	}
	return err
}

func (q riverQueue) start(ctx context.Context, work func(Email)) (func() error, error) {
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, job *river.Job[Email]) error {
		work(job.Args)
		return nil
	}))
	client, err := river.NewClient(riverpgxv5.New(q.pool), &river.Config{
		Queues: map[string]river.QueueConfig{q.name: {MaxWorkers: slots}}, Workers: workers, Logger: slog.Default(),
		FetchCooldown: river.FetchCooldownMin, FetchPollInterval: river.FetchPollIntervalMin,
	})
	if err != nil {
		return nil, err
	}
	return func() error { return client.Stop(ctx) }, client.Start(ctx)
}

func (q riverQueue) unfinished(ctx context.Context) (count int, err error) {
	err = q.pool.QueryRow(ctx, "SELECT count(*) FROM river_job WHERE queue = $1 AND state <> 'completed'", q.name).Scan(&count)
	return count, err
}
