package tasks_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
)

func TestAMergeGetsAllOutputsInOrder(t *testing.T) {
	app, server, _ := start(t)
	task := tasks.Define(app, "shout", shout, nil)
	merge := tasks.Define(app, "join", join, &tasks.Options[[]string]{Queue: "reports", Keys: []string{"tenant"}})
	var pages []Page
	var texts []string
	// They need several requests.
	for i := range 120 {
		texts = append(texts, fmt.Sprintf("%01000d", i))
		pages = append(pages, Page{fmt.Sprint("t", i), texts[i]})
	}
	handle := must(tasks.MapThen(t.Context(), task, pages, merge, nil))
	equal(t, server.Drain(t), nil)
	equal(t, must(handle.Result(t.Context())), "t0:"+strings.Join(texts, ","))
	contains(t, errorOf(tasks.MapThen(t.Context(), task, nil, merge, nil)), "pass at least one")
}

func TestAMapWithAnIDIsAddedOnceAfterItsIdempotencyKeyHasExpired(t *testing.T) {
	app, server, _ := start(t)
	app.SetClient(server.Client(t, afterResponse("/v1/item-groups", func(body map[string]any) {
		body["id"], body["age_ms"] = rand.Text(), time.Hour.Milliseconds()
	})))
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	for id, pages := range map[string][]Page{"empty": nil, "two": {{"a", "x"}, {"a", "y"}}} {
		enqueue := func() (*tasks.Handle[string], error) {
			return tasks.MapThen(t.Context(), task, pages, merge, &tasks.MapOptions{ID: id})
		}
		first := must(enqueue())
		equal(t, must(enqueue()).ID, first.ID)
		equal(t, server.Drain(t), nil)
		equal(t, must(enqueue()).ID, first.ID)
		pages = []Page{{"a", "other"}}
		contains(t, errorOf(enqueue()), "ITEM_GROUP_")
	}
}

func TestAFailedMemberFailsTheMapAndItsMerge(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, &options{Retries: new(1), Backoff: time.Hour}), tasks.Define(app, "join", join, nil)
	ctx, pages := t.Context(), []Page{{"a", "x"}, {"a", "y"}, {"a", "fail"}}
	merged := must(tasks.MapThen(ctx, task, pages, merge, nil))
	failed, done := must(task.Map(ctx, pages, &tasks.MapOptions{CancelOnFailure: true})), must(task.Map(ctx, pages[:2], nil))
	equal(t, len(server.Drain(t)), 3)
	contains(t, errorOf(merged.Result(ctx)), "is a dead letter", "member 2: out of paper")
	contains(t, errorOf(merge.Handle(merged.ID).Result(ctx)), "member 2: out of paper")
	contains(t, errorOf(failed.Results(ctx)), "member 2", "out of paper")
	equal(t, must(failed.Items.Get(ctx)).OnFailure, willow.OnFailureCancel)
	equal(t, must(done.Results(ctx)), []string{"X", "Y"})
}

func TestDrainDoesNotStartAMergeBeforeItsMembersHaveRetried(t *testing.T) {
	app, server, _ := start(t)
	flaky := tasks.Define(app, "flaky", func(_ context.Context, job *tasks.Job, text string) (string, error) {
		if job.Attempt < 3 {
			return "", job.RetryIn(time.Hour, errors.New("not yet"))
		}
		return text, nil
	}, nil)
	merged := must(tasks.MapThen(t.Context(), flaky, []string{"x"}, tasks.Define(app, "join", join, nil), nil))
	equal(t, server.Drain(t), nil)
	contains(t, must(merged.Result(t.Context())), ":x")
}

func TestAProducerWithoutReadPermissionCompletesAndRepeatsAMap(t *testing.T) {
	app, server, _ := start(t)
	ctx, clients := t.Context(), clientsOf(t, server, "producer")
	must(clients["admin"].Queue("tasks").Create(ctx, willow.CreateQueueRequest{MaxItems: new(willow.Limit(2))}))
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	enqueue := func() (*tasks.Handle[string], error) {
		app.SetClient(clients["admin"])
		equal(t, app.RunUntilEmpty(ctx, nil), nil)
		app.SetClient(clients["producer"])
		return tasks.MapThen(ctx, task, []Page{{"a", "x"}, {"a", "y"}, {"a", "z"}}, merge, &tasks.MapOptions{ID: "doc"})
	}
	contains(t, errorOf(enqueue()), "QUEUE_FULL", "pass this ID")
	first := must(enqueue())
	equal(t, must(enqueue()).ID, first.ID)
	contains(t, must(merge.Handle(first.ID).Result(ctx)), ":X,Y,Z")
}

func TestTheIDOfADeletedMapGetsANewMerge(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	ctx, group := t.Context(), server.Client(t).ItemGroup(willow.KV{"task": "shout", "map": "doc"})
	for _, text := range []string{"OLD", "NEW"} {
		handle := must(tasks.MapThen(ctx, task, []Page{{"a", text}}, merge, &tasks.MapOptions{ID: "doc"}))
		server.Drain(t)
		contains(t, must(handle.Result(ctx)), text)
		must(group.Delete(ctx))
		for errorOf(group.Get(ctx)) == nil {
			time.Sleep(time.Millisecond)
		}
	}
}

func TestALateRepeatOfAnUnsealedMapNeverAddsASecondMerge(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	admin := clientsOf(t, server)["admin"]
	must(admin.Queue("tasks").Create(t.Context(), willow.CreateQueueRequest{}))
	// Each call has its own identity, and so its own idempotency keys.
	enqueue := func(ctx context.Context, grants ...willow.Grant) (*tasks.Handle[string], error) {
		request := willow.CreateIdentityRequest{Name: strings.ToLower(rand.Text()), Grants: append(grants, willow.Grant{Allow: []string{"producer"}})}
		late := afterResponse("/v1/item-groups", func(body map[string]any) { body["age_ms"] = time.Hour.Milliseconds() })
		app.SetClient(server.Client(t, late, willow.WithToken(must(admin.Access().CreateIdentity(ctx, request)).Token)))
		return tasks.MapThen(ctx, task, []Page{{"a", "x"}}, merge, &tasks.MapOptions{ID: "doc"})
	}
	first := unsealedMap(t, admin)
	contains(t, errorOf(enqueue(t.Context())), "needs the permission queues.read to find its merge")
	equal(t, must(enqueue(t.Context(), willow.Grant{Allow: []string{"queues.read"}, Queues: []string{"tasks"}})).ID, first)
}

var docGroup = willow.KV{"task": "shout", "map": "doc"}

// unsealedMap adds what a producer leaves if it crashes before the seal, and returns the id of the merge.
func unsealedMap(t *testing.T, client *willow.Client) willow.ID {
	ctx, queue := t.Context(), client.Queue("tasks")
	must(client.ItemGroup(docGroup).Create(ctx, willow.CreateItemGroupRequest{}))
	must(queue.Enqueue(ctx, willow.EnqueueRequest{KeyValues: willow.KV{"task": "shout"}, Data: Page{"a", "x"}, Group: docGroup}))
	return must(queue.Enqueue(ctx, willow.EnqueueRequest{KeyValues: willow.KV{"task": "join"}, After: []willow.Earlier{{Group: docGroup}}})).Item
}

func TestAnEmptyMapRefusesTheMergeOfADeletedOne(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	enqueue := func() (*tasks.Handle[string], error) {
		return tasks.MapThen(t.Context(), task, nil, merge, &tasks.MapOptions{ID: "doc"})
	}
	first := must(enqueue())
	server.Drain(t)
	equal(t, must(enqueue()).ID, first.ID)
	must(server.Client(t).ItemGroup(docGroup).Delete(t.Context()))
	for range 2 {
		contains(t, errorOf(enqueue()), "the merge of an earlier map")
	}
}

func TestARescheduledMergeWaitsForItsGroup(t *testing.T) {
	app, server, _ := start(t)
	task, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	ctx, client := t.Context(), server.Client(t)
	must(client.Queue("tasks").Create(ctx, willow.CreateQueueRequest{}))
	id := unsealedMap(t, client)
	equal(t, app.RunUntilEmpty(ctx, nil), nil)
	must(client.Queue("tasks").Reschedule(ctx, willow.RescheduleRequest{Item: id, To: willow.RescheduleToNow}))
	equal(t, app.RunUntilEmpty(ctx, nil), nil)
	must(task.Map(ctx, []Page{{"a", "x"}, {"a", "y"}}, &tasks.MapOptions{ID: "doc"}))
	equal(t, server.Drain(t), nil)
	contains(t, must(merge.Handle(id).Result(ctx)), ":X,Y")
}
