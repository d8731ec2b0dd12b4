package tasks_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/taskstest"
)

const pushKey = "a key of more than 16 bytes"

var pushOptions = willow.PushOptions{Secrets: []string{"whsec_" + base64.StdEncoding.EncodeToString([]byte(pushKey))}}

// post signs a body, and describes the response: its status, Willow's headers, and the first line of its body.
func post(handler http.Handler, key, body string) string {
	now, mac := fmt.Sprint(time.Now().Unix()), hmac.New(sha256.New, []byte(key))
	mac.Write([]byte("1." + now + "." + body))
	request, response := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body)), httptest.NewRecorder()
	request.Header = http.Header{
		"Webhook-Id": {"1"}, "Webhook-Timestamp": {now}, "Webhook-Signature": {"v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))},
	}
	handler.ServeHTTP(response, request)
	text := fmt.Sprint(response.Code)
	for _, name := range slices.Sorted(maps.Keys(response.Header())) {
		if !strings.Contains(name, "Content-") {
			text += fmt.Sprintf(" %s=%s", strings.TrimPrefix(name, "Willow-"), response.Header().Get(name))
		}
	}
	line, _, _ := strings.Cut(response.Body.String(), "\n")
	return text + " | " + line
}

// delivery returns the body of a push. more has further fields, each after a comma.
func delivery(task, text, more string) string {
	return fmt.Sprintf(`{"item": "1", "queue": "tasks", "attempt": 1, "key_values": {"task": %q, "tenant": "acme"},
		"data": {"tenant": "acme", "text": %q}%s}`, task, text, more)
}

func obey(ctx context.Context, job *tasks.Job, page Page) (string, error) {
	switch page.Text {
	case "use":
		return "used", job.ReportUsage(willow.Costs{"weight": 0, "tokens": 212})
	case "panic":
		panic("no toner")
	case "retry":
		return "", job.RetryIn(time.Minute, errors.New("not yet"))
	case "give up":
		_ = job.GiveUp(errors.New("hopeless"))
	case "snooze":
		_ = job.Snooze(1500*time.Millisecond, willow.PauseKey("tenant"))
	case "release":
		return "", willow.ErrRelease
	case "overloaded":
		_ = job.SignalOf(&http.Response{StatusCode: 429, Header: http.Header{"Retry-After": {"7"}}}, nil)
	case "down":
		return "", job.Down(0, willow.ForLimit("partner api"))
	case "hang":
		<-ctx.Done()
	case "fence":
		return string(job.Item.LeaseToken), nil
	case "save":
		job.Progress("half")
		return fmt.Sprint(job.Item.ValidUntil().IsZero()), job.SaveCheckpoint(ctx, 1)
	}
	return shout(ctx, job, page)
}

func TestAPushHandlerRespondsWithTheOutcome(t *testing.T) {
	app, log := newApp(tasks.Config{})
	handler := must(app.PushHandler(pushOptions))
	tasks.Define(app, "obey", obey, &options{Aliases: []string{"old"}})
	tasks.DefineBatch(app, "batch", func(context.Context, []*tasks.Job, []Page) ([]tasks.Result[tasks.None], error) {
		return nil, nil
	}, &options{Batch: willow.Batch{Size: 9}})
	tasks.Define(app, "alert", func(_ context.Context, _ *tasks.Job, failure tasks.Failure) (string, error) {
		return failure.Reason, nil
	}, nil)
	app.Use(func(ctx context.Context, job *tasks.Job, next tasks.Handler) error {
		willow.Logger(ctx).Info("in the middleware")
		return next(ctx, job)
	})
	schema := app.Declaration().Tasks[2].Schema
	for _, test := range [][4]string{
		{"obey", "hi", "", `200 | "HI"`},
		{"old", "hi", "", `200 | "HI"`},
		{"batch", "hi", "", "200 | "},
		{"alert", "hi", `, "failure": {"reason": "jammed"}`, `200 | "jammed"`},
		{"obey", "use", "", `200 Used=tokens=212, weight=0 | "used"`},
		{"obey", "fence", `, "fencing_token": 17`, `200 | "17-pushed"`},
		{"obey", "save", "", `200 | "false"`},
		{"obey", "fail", "", "500 | out of paper"},
		{"obey", "panic", "", "500 | panic: no toner"},
		{"obey", "retry", "", "500 Retry-After=60 | not yet"},
		{"obey", "hang", `, "timeout_in_ms": 1`, "500 | " + willow.ErrMaxRuntime.Error()},
		{"obey", "give up", "", "500 Give-Up=true | hopeless"},
		{"obey", "snooze", "", "409 Pause-Key=tenant Snooze=1.5 | the item is snoozed"},
		{"obey", "release", "", "409 Snooze=0 | the item is snoozed"},
		{"obey", "overloaded", "", "503 Retry-After=7 Signal=overloaded | a downstream service is overloaded"},
		{"obey", "down", "", "503 Signal=down Signal-Rule=partner%20api | a downstream service is down"},
		{"other", "hi", "", "409 Decline=true | it does not know the task `other`"},
		{"obey", "hi", `, "fields": ["lang"]`, "409 Decline=true | it does not know the field `lang`"},
		{"obey", "", "", "409 Decline=true Input-Schema=" + schema + " | invalid input: text is required"},
	} {
		equal(t, post(handler, pushKey, delivery(test[0], test[1], test[2])), test[3])
	}
	contains(t, log, `"in the middleware" queue=tasks item=1`, "cannot save checkpoints", "task=other", "has invalid input")
}

func TestOnlyAnUndeclaredJobGetsNanoseconds(t *testing.T) {
	app, _ := newApp(tasks.Config{})
	tasks.Define(app, "lap", func(context.Context, *tasks.Job, Page) (time.Duration, error) { return time.Second, nil }, nil)
	handler := must(app.PushHandler(pushOptions))
	for more, want := range map[string]string{"": "1000000000", `, "declared": true`: `"PT1S"`, `, "fields": []`: `"PT1S"`} {
		equal(t, post(handler, pushKey, delivery("lap", "hi", more)), "200 | "+want)
	}
}

func TestAnUntypedProducerGetsISODurations(t *testing.T) {
	app, _, _ := start(t)
	task := tasks.Define(app, "lap", func(context.Context, *tasks.Job, any) (any, error) { return time.Second, nil }, nil)
	job := must(task.Enqueue(t.Context(), map[string]int{"a": 1}, nil))
	equal(t, app.RunUntilEmpty(t.Context(), nil), nil)
	equal(t, must(job.Result(t.Context())), any("PT1S"))
}

func TestAPushHandlerRefusesOtherRequests(t *testing.T) {
	app, _ := newApp(tasks.Config{})
	tasks.Define(app, "shout", shout, nil)
	handler, body := must(app.PushHandler(pushOptions)), delivery("shout", "hi", "")
	contains(t, post(handler, "another key", body), "401", "matches no secret")
	contains(t, post(handler, pushKey, "{}"), "400", "not a delivery")
	contains(t, post(handler, pushKey, strings.Repeat(" ", 16<<20)+body), "413")
	equal(t, post(must(app.PushHandler(willow.PushOptions{AllowUnsigned: true})), "another key", body), `200 | "HI"`)

	contains(t, errorOf(app.PushHandler(willow.PushOptions{})), "needs either Secrets")
	contains(t, errorOf(app.PushHandler(willow.PushOptions{Secrets: pushOptions.Secrets, AllowUnsigned: true})), "needs either Secrets")
	for _, secret := range []string{"", "whsec_", "whsec_not base64!"} {
		contains(t, errorOf(app.PushHandler(willow.PushOptions{Secrets: []string{secret}})), "secret 1 is empty or not valid")
	}
}

func TestAPushedMergeReadsItsInputs(t *testing.T) {
	app, server, _ := start(t)
	member, merge := tasks.Define(app, "shout", shout, nil), tasks.Define(app, "join", join, nil)
	must(tasks.MapThen(t.Context(), member, []Page{{"acme", "a"}, {"acme", "b"}}, merge, nil))
	equal(t, app.RunUntilEmpty(t.Context(), &tasks.WorkerOptions{Tasks: []string{"shout"}}), nil)
	taken := must(server.Client(t).Queue("tasks").Dequeue(t.Context(), willow.DequeueRequest{Wait: 60_000, Version: "push"}))
	body := `{"queue": "tasks", ` + string(must(json.Marshal(taken.Items[0]))[1:])
	contains(t, post(must(app.PushHandler(pushOptions)), pushKey, body), "200", `:A,B"`)
}

func TestLimitsAreDeclaredAdaptiveAndPaced(t *testing.T) {
	app, server, _ := start(t)
	task := tasks.Define(app, "obey", obey, &options{Limits: limits{
		{Concurrency: 8, Adaptive: true, Name: "partner"},
		{Rate: 100, Window: time.Minute, Burst: 5, Name: "tokens", Cost: func(Page) int { return 0 }},
	}})
	equal(t, app.Apply(t.Context()), nil)
	var settings []string
	for _, rule := range must(server.Client(t).Rules().Query(t.Context(), &willow.Search{})).Items {
		settings = append(settings, fmt.Sprint(rule.Limit, rule.Adaptive, rule.Pace))
	}
	equal(t, slices.Sorted(slices.Values(settings)), []string{"100 false true", "8 true false"})

	must(task.Enqueue(t.Context(), Page{"acme", "hi"}, nil))
	taken := must(server.Client(t).Queue("tasks").Dequeue(t.Context(), willow.DequeueRequest{Wait: 60_000, Version: "test"}))
	equal(t, taken.Items[0].Costs, map[string]uint64{"partner": 1, "tokens": 0})

	signal, _ := errors.AsType[*willow.SignalError](taskstest.Call(t, task, Page{"acme", "overloaded"}, nil).Err)
	equal(t, signal, &willow.SignalError{Signal: willow.SignalOverloaded, RetryAfter: 7 * time.Second})
}
