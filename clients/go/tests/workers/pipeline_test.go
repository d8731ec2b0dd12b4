package workers_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

var acme = willow.KV{"tenant": "acme"}

// must returns a function that returns the value, or ends the test with the error.
func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

// addOnce adds an item that has one attempt.
func addOnce(t *testing.T, queue *willow.Queue, keyValues willow.KV, data any) willow.ID {
	t.Helper()
	return must(queue.Enqueue(t.Context(), willow.EnqueueRequest{KeyValues: keyValues, Data: data, MaxAttempts: 1}))(t).Item
}

func workBatches(t *testing.T, queue *willow.Queue, client *willow.Client, batch willow.Batch, work func(context.Context, []*willow.Item) error) {
	t.Helper()
	if err := client.WorkBatches(queue.Name(), work, batch, willow.Lease(live.VeryLong)).RunUntilEmpty(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestReportedUsageReplacesTheCosts(t *testing.T) {
	ctx := t.Context()
	client, queue := live.NewQueue(t)
	must(queue.Enqueue(ctx, willow.EnqueueRequest{KeyValues: acme, Costs: willow.Costs{"tokens": 900}}))(t)
	must(client.Rules().Ensure(ctx, willow.CreateRuleRequest{Name: "r", KeyValues: acme, Unit: "tokens", Limit: 1000, Per: 3_600_000}))(t)
	live.Work(t, queue, client, func(_ context.Context, item *willow.Item) error {
		if item.ReportUsage(willow.Costs{"a b": 1}) == nil || item.ReportUsage(willow.Costs{"gpu": 1e13}) == nil {
			t.Error("invalid usage was accepted")
		}
		return item.ReportUsage(willow.Costs{"tokens": 200})
	})
	hold := must(client.Hold(ctx, acme, willow.Costs{"tokens": 800}))(t)
	if err := errors.Join(hold.ReportUsage(willow.Costs{"tokens": 12}), hold.Release(ctx)); err != nil {
		t.Fatal(err)
	}
	_, err := client.Hold(ctx, acme, willow.Costs{"tokens": 800})
	if denied, isDenied := errors.AsType[*willow.LimitReachedError](err); !isDenied || denied.DeniedBy[0].Used != 212 {
		t.Error(err)
	}
}

func TestEnsureKnowsUnitsAnchorDatesAndKeptResults(t *testing.T) {
	client, queue := live.NewQueue(t)
	ensure := func(name, unit, anchor string) (*willow.Rule, error) {
		return client.Rules().Ensure(t.Context(), willow.CreateRuleRequest{
			Name: name, KeyValues: acme, Unit: unit, Limit: 5, Each: willow.CalendarPeriodYear, AnchorDate: anchor,
		})
	}
	const day = "2026-01-17"
	first := must(ensure("a", "tokens", day))(t)
	if must(ensure("a", "tokens", day))(t).ID != first.ID || must(ensure("b", "gpu", day))(t).ID == first.ID {
		t.Error("a rule is identified by its unit")
	}
	for unit, anchor := range map[string]string{"": day, "bytes": day, "tokens": "2026-02-01"} {
		if _, err := ensure("a", unit, anchor); !errors.Is(err, willow.ErrAlreadyExists) {
			t.Error(unit, anchor, err)
		}
	}
	if found := must(queue.Ensure(t.Context(), willow.CreateQueueRequest{KeepResults: new(willow.Millis(5000))}))(t); *found.KeepResults != 5000 {
		t.Error(found)
	}
}

func TestWorkIsStoppedAtItsMaxRuntime(t *testing.T) {
	client, queue, _ := live.NewLoggedQueue(t)
	var cause error
	// After a stall, an attempt can time out before its work has begun.
	for cause == nil && !t.Failed() {
		request := willow.EnqueueRequest{KeyValues: acme, MaxAttempts: 1, MaxRuntime: new(willow.Millis(500))}
		added := must(queue.Enqueue(t.Context(), request))(t)
		workBatches(t, queue, client, willow.Batch{}, func(ctx context.Context, _ []*willow.Item) error {
			<-ctx.Done()
			cause = context.Cause(ctx)
			return willow.ErrRelease
		})
		if err := queue.Result(t.Context(), added.Item, nil); !strings.Contains(fmt.Sprint(err), "timed out") {
			t.Error(err)
		}
	}
	if !errors.Is(cause, willow.ErrMaxRuntime) || !errors.Is(cause, willow.ErrLeaseLost) {
		t.Error(cause)
	}
}

func TestASnoozeCostsNoAttemptAndLeavesItsCheckpoint(t *testing.T) {
	client, queue, log := live.NewLoggedQueue(t)
	id := addOnce(t, queue, acme, nil)
	live.Work(t, queue, client, func(ctx context.Context, item *willow.Item) error {
		var state int64
		if err := item.DecodeCheckpoint(&state); err != nil || state != 0 {
			item.Output = fmt.Sprint(state-1<<60, " ", item.LastProgress)
			return err
		}
		if err := item.SaveCheckpoint(ctx, strings.Repeat("x", 70_000)); !errors.Is(err, willow.ErrOutOfBounds) {
			t.Error(err)
		}
		if err := item.SaveCheckpoint(ctx, int64(1<<60+1)); err != nil {
			return err
		}
		item.Report("half")
		return willow.Snooze(0, willow.PauseKey("typo"))
	})
	if result := must(queue.GetItemResult(t.Context(), id))(t); string(result.Output) != `"1 half"` || !strings.Contains(log.String(), "typo") {
		t.Error(result, log)
	}
}

func TestASnoozeCanPauseItsTenant(t *testing.T) {
	client, queue := live.NewQueue(t)
	for _, tenant := range []string{"a", "a", "b", "b"} {
		addOnce(t, queue, willow.KV{"tenant": tenant}, nil)
	}
	snooze, runs := willow.Snooze(time.Hour, willow.PauseKey("tenant")), 0
	live.Work(t, queue, client, func(context.Context, *willow.Item) error {
		runs++
		return snooze
	})
	if runs != 2 || willow.IsFailure(snooze) {
		t.Error(runs)
	}
}

func TestAFinishedItemHasItsTracebackAndCanRunAgain(t *testing.T) {
	client, queue, _ := live.NewLoggedQueue(t)
	ctx, id := t.Context(), addOnce(t, queue, acme, 7)
	live.Work(t, queue, client, func(context.Context, *willow.Item) error { panic("no page") })
	must(queue.DeadLetters().Redrive(ctx, willow.DeadLetterActionRequest{}))(t)
	succeed := func(_ context.Context, item *willow.Item) error { return item.Decode(&item.Output) }
	live.Work(t, queue, client, succeed)
	finished, data, output := must(queue.FinishedItems().Get(ctx, id))(t), 0, 0
	err := errors.Join(finished.Decode(&data), finished.DecodeOutput(&output))
	if err != nil || data != 7 || output != 7 || !strings.Contains(finished.FailedAttempts[0].Traceback, "pipeline_test.go") {
		t.Error(err, finished)
	}
	must(queue.FinishedItems().Rerun(ctx, id))(t)
	live.Work(t, queue, client, succeed)
	if found := must(queue.FinishedItems().Query(ctx, nil, willow.WithData()))(t); len(found.Items) != 2 {
		t.Error(found)
	}
}

func TestAFailureCountsOnAServerWithoutTracebacksAndUsage(t *testing.T) {
	older := live.RoundTripper(func(request *http.Request) (*http.Response, error) {
		reader, _ := request.GetBody()
		body, _ := io.ReadAll(reader)
		for _, field := range []string{"traceback", "progress", "used"} {
			if strings.Contains(string(body), `"`+field+`":`) {
				problem := strings.NewReader(`{"code": "INVALID_FIELD", "status": 400, "field": "items[0].` + field + `"}`)
				return &http.Response{StatusCode: http.StatusBadRequest, Body: io.NopCloser(problem)}, nil
			}
		}
		return http.DefaultTransport.RoundTrip(request)
	})
	client := live.Connect(t, willow.WithHTTPClient(&http.Client{Transport: older}))
	queue := live.CreateQueue(t, client)
	id := live.AddOne(t, queue, nil)
	live.Work(t, queue, client, func(_ context.Context, item *willow.Item) error {
		item.Report("half")
		return errors.Join(item.ReportUsage(willow.Costs{"tokens": 1}), willow.GiveUp(errors.New(strings.Repeat("long ", 100))))
	})
	if result := must(queue.GetItemResult(t.Context(), id))(t); result.Result != willow.WorkResultDead {
		t.Error(result)
	}
}

func TestEachItemOfABatchEndsByItself(t *testing.T) {
	client, queue, _ := live.NewLoggedQueue(t)
	var ids []willow.ID
	for i := range 8 {
		ids = append(ids, addOnce(t, queue, willow.KV{"tenant": i % 4}, i%4))
	}
	workBatches(t, queue, client, willow.Batch{Size: 2, Wait: time.Hour, Key: "tenant"}, func(_ context.Context, items []*willow.Item) error {
		switch string(items[0].Data) {
		case "1":
			return errors.New("all")
		case "2":
			panic("fault")
		case "3":
			runtime.Goexit()
		}
		return willow.BatchErrors{items[1]: errors.New("one")}
	})
	for i, want := range []string{"done", "all", "fault", "Goexit", "one", "all", "fault", "Goexit"} {
		result := must(queue.GetItemResult(t.Context(), ids[i]))(t)
		if !strings.HasSuffix(string(result.Result)+result.Reason, want) || (result.Result == willow.WorkResultDone) != (i == 0) {
			t.Error(i, result)
		}
	}
}

// addGroup creates and seals a group with so many members.
func addGroup(t *testing.T, client *willow.Client, queue *willow.Queue, members int) *willow.ItemGroupHandle {
	t.Helper()
	group, items := client.ItemGroup(acme), slices.Repeat([]willow.NewItem{{KeyValues: acme}}, members)
	must(group.Create(t.Context(), willow.CreateItemGroupRequest{}))(t)
	next := must(group.Add(t.Context(), queue.Name(), 0, slices.Values(items[:1])))(t)
	next = must(group.Add(t.Context(), queue.Name(), next, slices.Values(items[1:])))(t)
	must(group.Seal(t.Context(), willow.SealItemGroupRequest{Total: &next}))(t)
	return group
}

func TestAFanOutCanBeRepeatedAndItsMergeReadsAllResults(t *testing.T) {
	const members = 1100
	client, queue := live.NewQueue(t)
	addGroup(t, client, queue, members)
	ctx, group, merges := t.Context(), addGroup(t, client, queue, members), client.Queue("merges")
	_, err := group.Add(ctx, queue.Name(), members, slices.Values([]willow.NewItem{{KeyValues: acme}}))
	if !errors.Is(err, willow.ErrItemGroupConflict) {
		t.Error(err)
	}
	must(merges.Create(ctx, willow.CreateQueueRequest{}))(t)
	live.Add(t, merges, willow.EnqueueRequest{KeyValues: acme, After: []willow.Earlier{{Group: group.KeyValues()}}})
	ended := make(chan func(*testing.T) *willow.ItemGroup, 1)
	go func() { ended <- must(group.Wait(ctx)) }()
	workBatches(t, queue, client, willow.Batch{Size: 300, Wait: time.Millisecond}, func(_ context.Context, items []*willow.Item) error {
		for _, item := range items {
			item.Output = item.GroupIndex
		}
		return nil
	})
	state, read := (<-ended)(t).State, 0
	live.Work(t, merges, client, func(ctx context.Context, item *willow.Item) error {
		for member, err := range client.ItemGroup(item.AfterGroups[0]).Results(ctx, willow.ItemGroupResultsRequest{}) {
			if output := -1; err != nil || member.DecodeOutput(&output) != nil || output != read {
				t.Error(err, member)
			}
			read++
		}
		return nil
	})
	if state != willow.ItemGroupStateDone || read != members {
		t.Error(state, read)
	}
}

func TestAGroupIsCancelledRetriedAndDeletedAsOne(t *testing.T) {
	client, queue := live.NewQueue(t)
	ctx, group := t.Context(), addGroup(t, client, queue, 3)
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	if _, err := group.Wait(short); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	must(group.Cancel(ctx))(t)
	if ended := must(group.Wait(ctx))(t); ended.Cancelled != 3 {
		t.Error(ended)
	}
	must(group.Retry(ctx))(t)
	live.Eventually(t, "the retry", func() bool { return must(group.Get(ctx))(t).Pending == 3 })
	live.Work(t, queue, client, func(context.Context, *willow.Item) error { return nil })
	must(group.Delete(ctx))(t)
	live.Eventually(t, "the deletion", func() bool { return len(must(client.ItemGroups().Query(ctx, nil))(t).Items) == 0 })
}

func TestAScheduleCanBePaused(t *testing.T) {
	_, queue := live.NewQueue(t)
	ctx, schedules, which := t.Context(), queue.Schedules(), willow.ScheduleActionRequest{KeyValues: acme}
	must(schedules.Set(ctx, willow.SetScheduleRequest{Item: willow.NewItem{KeyValues: acme}, Cron: []string{"0 8 * * 1"}}))(t)
	if !must(schedules.Pause(ctx, which))(t).Paused || must(schedules.Resume(ctx, which))(t).Paused {
		t.Error("the schedule does not show its pause")
	}
}
