package tasks_test

import (
	"errors"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/taskstest"
)

type mergeOptions = tasks.Options[[]string]

// appOn returns another app, or another version of one, on the same server.
func appOn(t *testing.T, server *taskstest.Server, config tasks.Config) *tasks.App {
	app, _ := newApp(config)
	app.SetClient(server.Client(t))
	return app
}

func TestHandlesAndFindFollowATaskToAnotherQueue(t *testing.T) {
	_, server, _ := start(t)
	ctx, app := t.Context(), appOn(t, server, tasks.Config{Name: "shop"})
	old := tasks.Define(app, "shout", shout, &options{Queue: "first"})
	done := must(old.Enqueue(ctx, Page{Text: "a"}, nil))
	waiting := must(old.Enqueue(ctx, Page{Text: "b"}, &tasks.EnqueueOptions{Delay: time.Hour}))
	equal(t, app.RunUntilEmpty(ctx, nil), nil)

	moved := tasks.Define(appOn(t, server, tasks.Config{Name: "shop"}), "shout", shout, &options{Queue: "second"})
	equal(t, must(moved.Handle(done.ID).Result(ctx)), "A")
	var ids []willow.ID
	for job, err := range moved.Find(ctx, nil) {
		ids = append(ids, must(job, err).ID)
	}
	equal(t, ids, []willow.ID{waiting.ID, done.ID})
	equal(t, moved.Handle(waiting.ID).Cancel(ctx), nil)
	equal(t, must(waiting.Status(ctx)).Result, willow.WorkResultCancelled)

	pages, id := []Page{{Text: "a"}}, &tasks.MapOptions{ID: "x"}
	must(old.Map(ctx, pages, id))
	for _, name := range []string{"", "staging"} {
		other := tasks.Define(appOn(t, server, tasks.Config{Name: name, Queue: "staging"}), "shout", shout, nil)
		equal(t, errors.Is(errorOf(other.Map(ctx, pages, id)), willow.ErrItemGroupConflict), true)
		equal(t, errors.Is(errorOf(other.Handle(done.ID).Status(ctx)), willow.ErrItemNotFound), true)
	}
}

func TestARepeatedMapAddsNothingAfterAChange(t *testing.T) {
	for change, next := range map[string]struct {
		name, merge string
		options     options
		ofMerge     mergeOptions
	}{
		"name":  {"yell", "join", options{Aliases: []string{"shout"}}, mergeOptions{}},
		"key":   {"shout", "join", options{Keys: []string{"tenant"}}, mergeOptions{}},
		"queue": {"shout", "join", options{Queue: "second"}, mergeOptions{}},
		"merge": {"shout", "glue", options{}, mergeOptions{Aliases: []string{"join"}}},
		"all": {
			"yell", "join", options{Aliases: []string{"shout"}, Queue: "second", Keys: []string{"text"}},
			mergeOptions{Queue: "third", Keys: []string{"tenant"}},
		},
	} {
		t.Run(change, func(t *testing.T) {
			_, server, _ := start(t)
			ctx, config := t.Context(), tasks.Config{Name: "shop"}
			pages, id := []Page{{"acme", "a"}, {"acme", "b"}}, &tasks.MapOptions{ID: "x"}
			old, app := appOn(t, server, config), appOn(t, server, config)
			first := must(tasks.MapThen(ctx, tasks.Define(old, "shout", shout, nil), pages, tasks.Define(old, "join", join, nil), id))
			equal(t, old.RunUntilEmpty(ctx, nil), nil)

			task, merge := tasks.Define(app, next.name, shout, &next.options), tasks.Define(app, next.merge, join, &next.ofMerge)
			again := must(tasks.MapThen(ctx, task, pages, merge, id))
			if again.ID != first.ID || !again.Duplicate {
				t.Fatal("the repeat has added a merge")
			}
			contains(t, must(again.Result(ctx)), "A,B")
			equal(t, must(must(task.Group("x", nil)).Results(ctx)), []string{"A", "B"})
			pages[1].Text = "c"
			equal(t, errors.Is(errorOf(tasks.MapThen(ctx, task, pages, merge, id)), willow.ErrItemGroupConflict), true)
		})
	}
}

func TestAnIdempotencyKeyOutlastsARename(t *testing.T) {
	app, server, _ := start(t)
	ctx, key, pages := t.Context(), &tasks.EnqueueOptions{IdempotencyKey: "k"}, []Page{{Text: "a"}, {Text: "b"}}
	old := tasks.Define(app, "shout", shout, nil)
	renamed := tasks.Define(appOn(t, server, tasks.Config{}), "yell", shout, &options{Aliases: []string{"shout"}})
	equal(t, must(old.Enqueue(ctx, pages[0], key)).ID, must(renamed.Enqueue(ctx, pages[0], key)).ID)
	equal(t, must(old.EnqueueMany(ctx, pages, key))[1].ID, must(renamed.EnqueueMany(ctx, pages, key))[1].ID)
	equal(t, errors.Is(errorOf(renamed.Enqueue(ctx, pages[1], key)), willow.ErrIdempotencyKeyReused), true)
}
