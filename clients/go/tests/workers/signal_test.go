package workers_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func describeSignal(err error) string {
	if signal, isSignal := errors.AsType[*willow.SignalError](err); isSignal {
		return fmt.Sprint(signal.Signal, " ", signal.RetryAfter)
	}
	return fmt.Sprint(err)
}

func TestTheSignalOfAResponse(t *testing.T) {
	// The clock stands at 2000-01-01 00:00 UTC.
	synctest.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			status           int
			retryAfter, want string
		}{
			{200, "5", "<nil>"}, {404, "", "<nil>"}, {500, "5", "<nil>"},
			{429, "", "overloaded 0s"}, {503, " 120 ", "overloaded 2m0s"}, {502, "0.25", "down 250ms"}, {504, "", "down 0s"},
			{429, "Sat, 01 Jan 2000 00:01:30 GMT", "overloaded 1m30s"}, {429, "Fri, 31 Dec 1999 23:00:00 GMT", "overloaded 0s"},
			{429, "soon", "overloaded 0s"}, {429, "-3", "overloaded 0s"}, {429, "NaN", "overloaded 0s"}, {429, "Inf", "overloaded 0s"},
			{429, "99999999999999999999", "overloaded 277777h46m40s"},
		} {
			response := &http.Response{StatusCode: test.status, Header: http.Header{"Retry-After": {test.retryAfter}}}
			if got := describeSignal(willow.SignalOf(response, nil)); got != test.want {
				t.Errorf("%+v: %s", test, got)
			}
		}
	})
}

func TestTheSignalOfAnError(t *testing.T) {
	closed := httptest.NewServer(nil)
	closed.Close()
	if got := willow.SignalOf(closed.Client().Get(closed.URL)); describeSignal(got) != "down 0s" || willow.IsFailure(got) {
		t.Error(got)
	}
	for cause, want := range map[error]string{
		os.NewSyscallError("connect", syscall.EHOSTUNREACH): "down 0s",
		&net.DNSError{IsNotFound: true}:                     "down 0s",
		&net.DNSError{UnwrapErr: context.Canceled}:          "<nil>",
		os.NewSyscallError("read", syscall.ECONNRESET):      "<nil>",
		context.DeadlineExceeded:                            "<nil>",
	} {
		if got := describeSignal(willow.SignalOf(nil, &url.Error{Err: &net.OpError{Err: cause}})); got != want {
			t.Errorf("%v: %s", cause, got)
		}
	}
	if !willow.IsFailure(willow.GiveUp(willow.Down(0))) {
		t.Error("a signal has outranked GiveUp")
	}
}

// currentLimits returns the limit of each rule that has adapted.
func currentLimits(t *testing.T, client *willow.Client) string {
	limits := map[string]uint64{}
	for _, bucket := range must(client.Buckets().Query(t.Context(), &willow.Search{}))(t).Items {
		if bucket.Adaptive != nil {
			limits[bucket.RuleName] = bucket.Adaptive.Limit
		}
	}
	return fmt.Sprint(limits)
}

func TestASignalSnoozesItsItemAndLowersItsLimit(t *testing.T) {
	client, queue, log := live.NewLoggedQueue(t)
	work := func(options ...willow.SignalOption) {
		live.AddOne(t, queue, nil)
		live.AddOne(t, queue, nil)
		live.Work(t, queue, client, func(context.Context, *willow.Item) error {
			return fmt.Errorf("calling: %w", willow.Overloaded(time.Hour, options...))
		})
	}
	if work(); strings.Count(log.String(), "no adaptive limit applies") != 1 {
		t.Error(log)
	}
	for _, item := range must(queue.Query(t.Context(), &willow.Search{}))(t).Items {
		if item.Attempts != 0 || item.State != willow.ItemStateDelayed {
			t.Errorf("%+v", item)
		}
	}
	for name, keys := range map[string]willow.KV{"all": {"a": willow.Any}, "one": {"a": 1}} {
		must(client.Rules().Create(t.Context(), willow.CreateRuleRequest{Name: name, KeyValues: keys, Limit: 2, Adaptive: true}))(t)
	}
	if work(willow.ForLimit("one")); currentLimits(t, client) != "map[one:1]" {
		t.Error(currentLimits(t, client))
	}
	if must(client.Rules().Reset(t.Context(), "one", willow.ResetRuleRequest{}))(t); currentLimits(t, client) != "map[]" {
		t.Error(currentLimits(t, client))
	}
}

func TestTheReleaseOfAHoldHasItsSignal(t *testing.T) {
	client, ctx, keys := live.Connect(t), t.Context(), willow.KV{"host": "a"}
	must(client.Rules().Create(ctx, willow.CreateRuleRequest{Name: "partner", KeyValues: keys, Limit: 2, Adaptive: true}))(t)
	release := func(times int, report func(*willow.Hold) error, want string) {
		t.Helper()
		for range times {
			hold := must(client.Hold(ctx, keys))(t)
			_ = report(hold)
			if err := hold.Release(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if got := currentLimits(t, client); got != want {
			t.Error(got, want)
		}
	}
	release(1, func(hold *willow.Hold) error { return hold.SignalOf(&http.Response{StatusCode: 500}, nil) }, "map[]")
	release(1, func(hold *willow.Hold) error { return hold.Overloaded(0, willow.ForLimit(strings.Repeat("x", 5000))) }, "map[]")
	release(1, func(hold *willow.Hold) error { return hold.SignalOf(&http.Response{StatusCode: 429}, nil) }, "map[partner:1]")
	release(4, func(hold *willow.Hold) error { return hold.Down(0) }, "map[partner:1]")
	release(1, func(hold *willow.Hold) error { return hold.Down(time.Hour) }, "map[partner:0]")
}

func TestAnOlderServerGetsASnoozeForASignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 1}
		servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			if strings.Contains(fake.BodyOf(request), `"signal"`) {
				return fake.Refuses(willow.ErrInvalidField, 400, `, "field": "items[0].signal"`)(request)
			}
			return queue.answer(request)
		}})
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		err := servers.Client(t, "a").Worker("q", func(context.Context, *willow.Item) error { return willow.Down(7 * time.Second) }).Run(ctx)
		hasDelay := func(request fake.Request) bool { return strings.Contains(request.Body, `"delay_ms":7000`) }
		if got := queue.results(); err != nil || !slices.Equal(got, []string{"1 snooze "}) || !slices.ContainsFunc(servers.Requests("a"), hasDelay) {
			t.Error(err, got)
		}
	})
}
