package workers_test

import (
	"context"
	"encoding/json"
	"errors"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func TestAWorkerEndsWhenItsQueueIsEmpty(t *testing.T) {
	client, queue := live.NewQueue(t, willow.EnqueueRequest{Data: 4}, willow.EnqueueRequest{Data: 0, Delay: willow.MillisOf(time.Hour)})
	var mutex sync.Mutex
	seen := 0
	split := func(_ context.Context, item *willow.Item) error {
		var parts int
		if err := item.Decode(&parts); err != nil {
			return err
		}
		for part := range parts {
			live.Add(t, queue, willow.EnqueueRequest{Data: part})
		}
		mutex.Lock()
		defer mutex.Unlock()
		seen++
		return nil
	}
	for range 2 {
		if err := client.Worker("q", split, willow.Concurrency(3)).RunUntilEmpty(t.Context()); err != nil || seen != 16 {
			t.Error(err, seen)
		}
	}
}

func TestTheLogSaysOnceWhyAQueryFindsNothing(t *testing.T) {
	client, queue, log := live.NewLoggedQueue(t)
	if _, err := queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: willow.KV{"pr": "123", "run": 7}}); err != nil {
		t.Fatal(err)
	}
	work := func(context.Context, *willow.Item) error { return errors.New("it must not match") }
	for _, query := range []string{"pr = 123", `run = "7"`, "rebo = 1", "pr = 123"} {
		if err := client.Worker("q", work, willow.Query(query)).RunUntilEmpty(t.Context()); err != nil {
			t.Error(err)
		}
		for item, err := range queue.Items(t.Context(), willow.Query(query)) {
			t.Error(item, err)
		}
	}
	var said []string
	for decoder := json.NewDecoder(log); decoder.More(); {
		var line struct{ Msg string }
		if err := decoder.Decode(&line); err != nil {
			t.Fatal(err)
		}
		said = append(said, line.Msg)
	}
	var expected []string
	for _, misfit := range []string{
		`something has pr="123", which is not the same value as pr=123`,
		`something has run=7, which is not the same value as run="7"`,
		`nothing has the key "rebo"`,
	} {
		expected = append(expected, "willow: the worker for the queue q gets no items: "+misfit, "willow: a query finds nothing: "+misfit)
	}
	if !slices.Equal(said, expected) {
		t.Errorf("%q", said)
	}
}

func TestIdleSlotsTakeItemsWhileOtherWorkGoesOn(t *testing.T) {
	client, queue := live.NewQueue(t, willow.EnqueueRequest{Data: "first"})
	hasSecond := make(chan struct{})
	work := func(_ context.Context, item *willow.Item) error {
		if string(item.Data) == `"second"` {
			close(hasSecond)
			return nil
		}
		live.Add(t, queue, willow.EnqueueRequest{Data: "second"})
		<-hasSecond
		return nil
	}
	if err := client.Worker("q", work, willow.Concurrency(2)).RunUntilEmpty(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestWorkThatEndsItsGoroutineDoesNotKeepAWorkerRunning(t *testing.T) {
	client, _ := live.NewQueue(t, willow.EnqueueRequest{})
	work := func(context.Context, *willow.Item) error {
		runtime.Goexit()
		return nil
	}
	if err := client.Worker("q", work, willow.Concurrency(2)).RunUntilEmpty(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestWithoutAServerAWorkerUntilEmptyFails(t *testing.T) {
	client, err := willow.New("http://127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	var broken *willow.ConnectionError
	work := func(context.Context, *willow.Item) error { return nil }
	if err := client.Worker("q", work).RunUntilEmpty(t.Context()); !errors.As(err, &broken) {
		t.Error(err)
	}
}
