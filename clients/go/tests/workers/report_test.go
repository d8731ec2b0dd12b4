package workers_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

func TestAReportThatFailsDoesNotFailTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 1}
		client := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			if strings.Contains(fake.BodyOf(request), `"progress"`) {
				return fake.Refuses(willow.ErrInvalidField, 400, "")(request)
			}
			return queue.answer(request)
		}}).Client(t, "a")
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		err := client.Worker("q", func(ctx context.Context, item *willow.Item) error {
			item.Report("40%")
			return clock.Sleep(ctx, 10*time.Second)
		}).Run(ctx)
		if got := queue.results(); err != nil || !slices.Equal(got, []string{"1 ack "}) {
			t.Error(err, got)
		}
	})
}

func TestAnOlderServerStillLearnsHowTheWorkHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := &fakeQueue{items: 2}
		client := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
			if body := fake.BodyOf(request); strings.Contains(body, `"output"`) || strings.Contains(body, `"give_up"`) {
				return fake.Refuses(willow.ErrInvalidField, 400, "")(request)
			}
			return queue.answer(request)
		}}).Client(t, "a")
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		err := client.Worker("q", func(_ context.Context, item *willow.Item) error {
			if item.Output = 7; item.KeyValues["n"] == int64(2) {
				return willow.GiveUp(errors.New("no such image"))
			}
			return nil
		}).Run(ctx)
		if got := queue.results(); err != nil || !slices.Equal(got, []string{"1 ack ", "2 nack no such image"}) {
			t.Error(err, got)
		}
	})
}

func TestASettlementThatIsRefusedInTheReplyFailsTheAttempt(t *testing.T) {
	for code, want := range map[string][]string{"OUT_OF_BOUNDS": {"1 nack the server refused the snooze: OUT_OF_BOUNDS: no"}, "STALE_LEASE": nil} {
		synctest.Test(t, func(t *testing.T) {
			queue := &fakeQueue{items: 1}
			client := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
				if strings.Contains(fake.BodyOf(request), `"action":"snooze"`) {
					return fake.Responds(200, `{"results": [{"item": "1", "error": {"code": "`+code+`", "detail": "no"}}]}`)(request)
				}
				return queue.answer(request)
			}}).Client(t, "a")
			ctx, stop := context.WithTimeout(t.Context(), time.Minute)
			defer stop()
			err := client.Worker("q", func(context.Context, *willow.Item) error { return willow.Snooze(time.Hour) }).Run(ctx)
			if got := queue.results(); err != nil || !slices.Equal(got, want) {
				t.Error(err, got)
			}
		})
	}
}
