package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
)

func TestAPartitionedSpace(t *testing.T) {
	app, server, _ := start(t)
	ctx, client := t.Context(), server.Client(t).Space("shop")
	must(server.Client(t).Spaces().Create(ctx, willow.CreateSpaceRequest{Name: "shop"}))
	must(client.Partitions().Set(ctx, willow.SetPartitionsRequest{Key: "tenant", Partitions: 4}))
	for must(client.Partitions().Get(ctx)).Scaling != nil {
		time.Sleep(20 * time.Millisecond)
	}
	must(client.Queue("jobs").Create(ctx, willow.CreateQueueRequest{}))
	must(client.Rules().Create(ctx, willow.CreateRuleRequest{Name: "each", KeyValues: willow.KV{"tenant": willow.Any}, Limit: 1}))
	for tenant := range 8 {
		keyValues := willow.KV{"tenant": tenant}
		lock, hold := must(client.Lock(ctx, keyValues)), must(client.Hold(ctx, keyValues))
		contains(t, errorOf(client.Lock(ctx, keyValues)), "LOCK_HELD")
		contains(t, errorOf(client.Hold(ctx, keyValues)), "LIMIT_REACHED")
		equal(t, errors.Join(lock.Release(ctx), hold.Release(ctx)), nil)
		must(client.Queue("jobs").Enqueue(ctx, willow.EnqueueRequest{KeyValues: keyValues}))
	}
	equal(t, len(must(client.Partitions().Top(ctx, 3)).Values), 3)
	var done atomic.Int32
	equal(t, client.Worker("jobs", func(context.Context, *willow.Item) error { done.Add(1); return nil }).RunUntilEmpty(ctx), nil)
	equal(t, done.Load(), 8)

	app.SetClient(client)
	task := tasks.Define(app, "shout", shout, &options{Keys: []string{"tenant"}})
	merge := tasks.Define(app, "join", join, &tasks.Options[[]string]{Keys: []string{"tenant"}})
	for _, text := range []string{"x", strings.Repeat("x", 40_000)} {
		contains(t, errorOf(task.Map(ctx, []Page{{"a", text}, {"b", text}}, nil)), "tenant")
	}
	equal(t, len(must(client.ItemGroups().Query(ctx, &willow.Search{})).Items), 0)
	for _, tenant := range []string{"a", "b"} {
		pages := []Page{{tenant, "x"}, {tenant, "y"}}
		merged, group := must(tasks.MapThen(ctx, task, pages, merge, nil)), must(task.Map(ctx, pages, nil))
		equal(t, app.RunUntilEmpty(ctx, nil), nil)
		equal(t, must(merged.Result(ctx)), fmt.Sprint(tenant, ":X,Y"))
		equal(t, must(group.Results(ctx)), []string{"X", "Y"})
	}
}
