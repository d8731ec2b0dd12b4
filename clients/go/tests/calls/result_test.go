package calls_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testhook"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// observed returns a client that waits in short parts, and calls notify with the number of each request for a result.
func observed(t *testing.T, server string, notify func(request int32)) *willow.Client {
	t.Helper()
	var requests atomic.Int32
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	send := live.RoundTripper(func(request *http.Request) (*http.Response, error) {
		if strings.HasSuffix(request.URL.Path, "/result") {
			notify(requests.Add(1))
		}
		return transport.RoundTrip(request)
	})
	client, err := willow.New(server, willow.WithHTTPClient(&http.Client{Transport: send}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	testhook.Transport(client).WaitPart = 100 * time.Millisecond
	return client
}

// outlastRetries returns when the client has sent more requests than an ordinary call has attempts.
func outlastRetries(t *testing.T, requests *atomic.Int32) {
	t.Helper()
	enough := requests.Load() + int32(willow.DefaultRetryPolicy.Attempts) + 1
	live.Eventually(t, "retries", func() bool { return requests.Load() >= enough })
}

type report struct {
	URL   string
	Bytes uint64
}

func TestTheProducerGetsTheOutput(t *testing.T) {
	client, queue := live.NewQueue(t)
	given := report{"https://example.com/?a=1&b=<2>", 1<<63 + 1}
	item := live.AddOne(t, queue, nil)
	go live.Work(t, queue, client, func(_ context.Context, item *willow.Item) error {
		item.Output = given
		return nil
	})
	var got report
	if err := queue.Result(t.Context(), item, &got); err != nil || got != given {
		t.Error(err, got)
	}
	if err := queue.Result(t.Context(), item, nil); err != nil {
		t.Error(err)
	}

	item = live.AddOne(t, queue, nil)
	live.Work(t, queue, client, func(context.Context, *willow.Item) error { return nil })
	if err := queue.Result(t.Context(), item, &got); err != nil || got != given {
		t.Error("without an output, the value stays as it was:", err, got)
	}
}

func TestAResultSaysWhyAnItemIsNotDone(t *testing.T) {
	client, queue := live.NewQueue(t)
	expect := func(item willow.ID, want willow.NotDoneError, text string) {
		t.Helper()
		want.Item = item
		var ended *willow.NotDoneError
		err := queue.Result(t.Context(), item, nil)
		if !errors.As(err, &ended) || *ended != want || err.Error() != "the item "+string(item)+text {
			t.Error(err)
		}
	}
	item := live.AddOne(t, queue, "a/b:1")
	attempts := 0
	live.Work(t, queue, client, func(_ context.Context, item *willow.Item) error {
		attempts++
		item.Output = "nobody gets this"
		return willow.GiveUp(errors.New("no such image"))
	})
	if attempts != 1 {
		t.Error("it was tried again:", attempts)
	}
	expect(item, willow.NotDoneError{Result: willow.WorkResultDead, Reason: "no such image"},
		" has failed, and is a dead letter: no such image")
	if err := queue.DeadLetters().Correct(t.Context(), item, willow.CorrectItemRequest{Data: []byte("a/b:2")}); err != nil {
		t.Fatal(err)
	}
	live.Work(t, queue, client, func(_ context.Context, item *willow.Item) error {
		data, err := item.Bytes()
		item.Output = string(data)
		return err
	})
	var output string
	if err := queue.Result(t.Context(), item, &output); err != nil || output != "a/b:2" {
		t.Error(err, output)
	}

	item = live.AddOne(t, queue, nil)
	if _, err := queue.CancelItem(t.Context(), item); err != nil {
		t.Fatal(err)
	}
	expect(item, willow.NotDoneError{Result: willow.WorkResultCancelled}, " was cancelled")
	unknown := willow.ID("0190163d-8694-739b-aea5-966c26f8ad91")
	if err := queue.Result(t.Context(), unknown, nil); !errors.Is(err, willow.ErrItemNotFound) {
		t.Error(err)
	}
}

func TestAReplacedItemIsNotDone(t *testing.T) {
	client, queue := live.NewQueue(t)
	newest := willow.EnqueueRequest{KeyValues: willow.KV{"a": 1}, Updatable: new(true)}
	first, err := queue.Enqueue(t.Context(), newest)
	if err != nil {
		t.Fatal(err)
	}
	live.Work(t, queue, client, func(ctx context.Context, item *willow.Item) error {
		if item.Delivery.Item != first.Item {
			return nil
		}
		if _, err := queue.Enqueue(ctx, newest); err != nil {
			t.Error(err)
		}
		return errors.New("too old")
	})
	var ended *willow.NotDoneError
	if err := queue.Result(t.Context(), first.Item, nil); !errors.As(err, &ended) || ended.Result != willow.WorkResultFailed {
		t.Error(err)
	}
}

func TestAReportLearnsThatTheItemWasCancelled(t *testing.T) {
	client, queue := live.NewQueue(t)
	item := live.AddOne(t, queue, nil)
	live.Work(t, queue, client, func(ctx context.Context, item *willow.Item) error {
		if _, err := queue.CancelItem(ctx, item.Delivery.Item); err != nil {
			return err
		}
		item.Report("40%")
		select {
		case <-ctx.Done():
		case <-time.After(live.Timeout):
		}
		if cause := context.Cause(ctx); !errors.Is(cause, willow.ErrItemCancelled) || !errors.Is(cause, willow.ErrLeaseLost) {
			t.Error(cause)
		}
		return nil
	})
	var ended *willow.NotDoneError
	if err := queue.Result(t.Context(), item, nil); !errors.As(err, &ended) || ended.Result != willow.WorkResultCancelled {
		t.Error(err)
	}
}

func TestAnEndedContextSaysHowFarTheWorkIs(t *testing.T) {
	client, queue := live.NewQueue(t)
	expect := func(item willow.ID, want string) {
		t.Helper()
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		// The deadline passes after the first response.
		producer := observed(t, os.Getenv("WILLOW_SERVER"), func(request int32) {
			if request == 2 {
				cancel(context.DeadlineExceeded)
			}
		})
		err := producer.Space(t.Name()).Queue(queue.Name()).Result(ctx, item, nil)
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), " is not done: "+want+": ") {
			t.Error(err)
		}
	}
	item := live.AddOne(t, queue, nil)
	expect(item, "no worker has started it yet")
	live.Work(t, queue, client, func(ctx context.Context, item *willow.Item) error {
		item.Report("40%")
		for {
			result, err := queue.GetItemResult(ctx, item.Delivery.Item, willow.Wait(10*time.Millisecond))
			if err != nil {
				return err
			}
			if result.Progress != "" {
				break
			}
		}
		expect(item.Delivery.Item, "40%")
		return nil
	})
}

func TestAWaitForAResultGoesOnWhileTheServerRestarts(t *testing.T) {
	server := willowtest.Start(t)
	var requests atomic.Int32
	client := observed(t, server.URL, requests.Store)
	queue := client.Queue("q")
	if _, err := queue.Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	item := live.AddOne(t, queue, nil)
	ended := make(chan error)
	var output int
	go func() { ended <- queue.Result(t.Context(), item, &output) }()
	live.Eventually(t, "the second part of the wait", func() bool { return requests.Load() > 1 })
	server.Kill()
	outlastRetries(t, &requests)
	server.Restart(t)
	live.Work(t, queue, client, func(_ context.Context, item *willow.Item) error {
		item.Output = 7
		return nil
	})
	if err := <-ended; err != nil || output != 7 {
		t.Error(err, output)
	}
}

func TestAWaitForAResultCanBeginWhileTheServerIsAway(t *testing.T) {
	server := willowtest.Start(t)
	var requests atomic.Int32
	client := observed(t, server.URL, requests.Store)
	queue := client.Queue("q")
	if _, err := queue.Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	item := live.AddOne(t, queue, nil)
	server.Kill()
	ended := make(chan error)
	go func() { ended <- queue.Result(t.Context(), item, nil) }()
	outlastRetries(t, &requests)
	server.Restart(t)
	live.Work(t, queue, client, func(context.Context, *willow.Item) error { return nil })
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

type panics struct{}

func (panics) MarshalJSON() ([]byte, error) { panic("no JSON") }

func TestDoneWorkDoesNotFailBecauseOfItsOutput(t *testing.T) {
	client, queue, log := live.NewLoggedQueue(t)
	deep := strings.Repeat("[", 100) + strings.Repeat("]", 100)
	outputs := []any{
		make(chan int), strings.Repeat("x", 1<<20), panics{}, json.RawMessage(deep), json.RawMessage(`"\ud800"`),
		strings.Repeat("x", 1<<20-2),
	}
	var items []willow.ID
	for i := range outputs {
		items = append(items, live.AddOne(t, queue, i))
	}
	live.Work(t, queue, client, func(_ context.Context, item *willow.Item) error {
		var i int
		err := item.Decode(&i)
		item.Output = outputs[i]
		return err
	})
	for i, item := range items {
		result, err := queue.GetItemResult(t.Context(), item)
		if err != nil || result.Result != willow.WorkResultDone || (result.Output != nil) != (i == len(items)-1) {
			t.Error(i, err, result)
		}
		var missing *willow.OutputError
		if err := queue.Result(t.Context(), item, new(any)); errors.As(err, &missing) == (i == len(items)-1) {
			t.Error(i, err)
		}
	}
	if strings.Count(log.String(), "\n") != 1 || !strings.Contains(log.String(), "without its output") {
		t.Error(log.String())
	}
}

func TestItemsCanBeChangedWhileTheyWait(t *testing.T) {
	client, queue := live.NewQueue(t)
	first, second := live.AddOne(t, queue, 1), live.AddOne(t, queue, 2)
	later := willow.ChangeItemsRequest{Query: willow.Query(`a = 1`), Delay: new(willow.MillisOf(time.Hour))}
	if reply, err := queue.ChangeItems(t.Context(), later); err != nil || reply.Items != 2 {
		t.Fatal(err, reply)
	}
	for _, change := range []willow.ChangeItemsRequest{
		{Item: first, Delay: new(willow.Millis(0))}, {Item: second, Delay: new(willow.Millis(0)), Priority: new(int32(5))},
	} {
		if _, err := queue.ChangeItems(t.Context(), change); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	live.Work(t, queue, client, func(_ context.Context, item *willow.Item) error {
		got = append(got, string(item.Data))
		return nil
	})
	if strings.Join(got, " ") != "2 1" {
		t.Error(got)
	}
}
