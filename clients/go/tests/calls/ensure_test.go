package calls_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func TestAQueueIsCreatedOnceAndThenChanged(t *testing.T) {
	queue, ctx := live.Connect(t).Queue("mails"), t.Context()
	ensure := func(request willow.CreateQueueRequest) *willow.QueueInfo {
		t.Helper()
		info, err := queue.Ensure(ctx, request)
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	labels := willow.KV{"team": "shop", "size": uint8(4), "share": 2.0}
	request := willow.CreateQueueRequest{
		KeyValues: labels, MaxItems: new(willow.Limit(10)), Defaults: &willow.ItemDefaults{MaxAttempts: 3},
	}
	first := ensure(request)
	request.MaxItems, request.Defaults = new(willow.Limit(20)), nil
	second := ensure(request)
	if second.ID != first.ID || *second.MaxItems != 20 || second.Defaults.MaxAttempts != 3 {
		t.Errorf("%+v", second)
	}
	if third := ensure(willow.CreateQueueRequest{}); third.Revision != second.Revision || *third.MaxItems != 20 {
		t.Errorf("%+v", third)
	}
	_, err := queue.Ensure(ctx, willow.CreateQueueRequest{KeyValues: willow.KV{"team": "web"}})
	if !errors.Is(err, willow.ErrAlreadyExists) {
		t.Error(err)
	}
}

func TestARuleIsCreatedOnceAndThenChanged(t *testing.T) {
	rules, ctx := live.Connect(t).Rules(), t.Context()
	request := willow.CreateRuleRequest{
		Name: "jobs", KeyValues: willow.KV{"host": willow.Any}, Limit: 1, Mode: willow.RuleModeShadow, Per: 60_000,
	}
	first, err := rules.Ensure(ctx, request)
	if err != nil {
		t.Fatal(err)
	}
	request = willow.CreateRuleRequest{Name: "host-jobs", KeyValues: request.KeyValues, Limit: 2, Per: 60_000}
	second, err := rules.Ensure(ctx, request)
	if err != nil {
		t.Fatal(err)
	}
	if second.ID != first.ID || second.Name != "host-jobs" || second.Limit != 2 || second.Mode != willow.RuleModeShadow ||
		second.Per == nil || *second.Per != 60_000 {
		t.Errorf("%+v", second)
	}
	request.KeyValues = willow.KV{"gpu": willow.Any}
	if _, err := rules.Ensure(ctx, request); !errors.Is(err, willow.ErrAlreadyExists) {
		t.Error(err)
	}
}

func TestEachFieldOfARuleChangesAlone(t *testing.T) {
	rules, ctx := live.Connect(t).Rules(), t.Context()
	for number, request := range []willow.CreateRuleRequest{
		{}, {Per: 60_000}, {Each: willow.CalendarPeriodDay}, {Each: willow.CalendarPeriodDay, TimeZone: "Asia/Tokyo"},
	} {
		request.Name, request.KeyValues, request.Limit = fmt.Sprint("alone-", number), willow.KV{"number": number}, 1
		want, err := rules.Ensure(ctx, request)
		if err != nil {
			t.Fatal(err)
		}
		steps := []func(){
			func() { request.Limit, want.Limit = 2, 2 },
			func() { request.Limit, want.Limit = willow.Unlimited, willow.Unlimited },
			func() { request.Limit, want.Limit = 0, 0 },
			func() { request.Name, want.Name = request.Name+"-renamed", want.Name+"-renamed" },
			func() { request.Mode, want.Mode = willow.RuleModeShadow, willow.RuleModeShadow },
			func() { request.Mode, want.Mode = willow.RuleModeEnforce, willow.RuleModeEnforce },
		}
		if request.Each == "" {
			steps = append(steps, func() { request.Per, want.Per = 1000, new(willow.Millis(1000)) })
		} else {
			steps = append(steps,
				func() { request.TimeZone, want.TimeZone = "Europe/Berlin", "Europe/Berlin" },
				func() { request.Each, want.Each = willow.CalendarPeriodMonth, willow.CalendarPeriodMonth },
				func() { request.TimeZone, want.TimeZone = "UTC", "UTC" },
			)
		}
		settings := func(rule *willow.Rule) []any {
			return []any{rule.ID, rule.Name, rule.Limit, rule.Per, rule.Each, rule.TimeZone, rule.Mode}
		}
		for _, step := range steps {
			step()
			if got, err := rules.Ensure(ctx, request); err != nil || !reflect.DeepEqual(settings(got), settings(want)) {
				t.Fatalf("got %+v, %v; want %+v", got, err, want)
			}
		}
	}
}

func TestRulesOfDifferentKindsCoexist(t *testing.T) {
	rules, ctx, tenants := live.Connect(t).Rules(), t.Context(), willow.KV{"tenant": willow.Any}
	for _, request := range []willow.CreateRuleRequest{
		{Name: "tokens", KeyValues: tenants, Limit: 60_000, Per: 60_000},
		{Name: "at-once", KeyValues: tenants, Limit: 3},
		{Name: "quota", KeyValues: tenants, Limit: 9, Each: willow.CalendarPeriodDay},
		{Name: "quota", KeyValues: tenants, Limit: 9, Each: willow.CalendarPeriodMonth, TimeZone: "Europe/Berlin"},
	} {
		if _, err := rules.Ensure(ctx, request); err != nil {
			t.Fatal(request.Name, err)
		}
	}
	if rule, err := rules.Get(ctx, "tokens"); err != nil || rule.Limit != 60_000 || rule.Per == nil {
		t.Error(rule, err)
	}
	if rule, err := rules.Get(ctx, "at-once"); err != nil || rule.Limit != 3 || rule.Per != nil {
		t.Error(rule, err)
	}
	if rule, err := rules.Get(ctx, "quota"); err != nil || rule.Each != willow.CalendarPeriodMonth || rule.TimeZone != "Europe/Berlin" {
		t.Error(rule, err)
	}
}

func TestARenameIsReported(t *testing.T) {
	var log bytes.Buffer
	rules, hosts := live.Connect(t, willow.WithLogger(slog.New(slog.NewJSONHandler(&log, nil)))).Rules(), willow.KV{"host": willow.Any}
	first := willow.CreateRuleRequest{Name: "a", KeyValues: hosts, Limit: willow.Unlimited, Mode: willow.RuleModeShadow}
	if _, err := rules.Ensure(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	const renamed = "willow: Ensure renamed the rule %q to %q, because it has the same key values and window%s"
	const shadow = `; it stays a shadow rule and enforces nothing: set Mode to "enforce" to change this`
	for _, step := range []struct {
		from, to string
		mode     willow.RuleMode
		more     string
	}{
		{"a", "b", "", "; its limit changed from unlimited to 2" + shadow},
		{"b", "c", willow.RuleModeShadow, ""},
		{"c", "d", willow.RuleModeEnforce, ""},
		{"d", "e", "", ""},
	} {
		log.Reset()
		request := willow.CreateRuleRequest{Name: step.to, KeyValues: hosts, Limit: 2, Mode: step.mode}
		if _, err := rules.Ensure(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		var line struct{ Level, Msg string }
		err := json.Unmarshal(log.Bytes(), &line)
		if err != nil || line.Level != "WARN" || line.Msg != fmt.Sprintf(renamed, step.from, step.to, step.more) {
			t.Error(step.to, err, log.String())
		}
	}
}

func TestThereIsNoWarningWithoutARename(t *testing.T) {
	var log bytes.Buffer
	rules, ctx := live.Connect(t, willow.WithLogger(slog.New(slog.NewJSONHandler(&log, nil)))).Rules(), t.Context()
	for _, request := range []willow.CreateRuleRequest{
		{Name: "jobs", Limit: 1}, {Name: "jobs", Limit: 1}, {Name: "jobs", Limit: 2},
		{Name: "trial", Limit: 3, Mode: willow.RuleModeShadow}, {Name: "trial", Limit: 4},
	} {
		request.KeyValues = willow.KV{"host": willow.Any}
		if _, err := rules.Ensure(ctx, request); err != nil {
			t.Fatal(request.Name, err)
		}
	}
	if rule, err := rules.Get(ctx, "jobs"); err != nil || rule.Limit != 2 || rule.Mode != willow.RuleModeEnforce {
		t.Error(rule, err)
	}
	if rule, err := rules.Get(ctx, "trial"); err != nil || rule.Limit != 4 || rule.Mode != willow.RuleModeShadow {
		t.Error(rule, err)
	}
	if log.Len() != 0 {
		t.Error(log.String())
	}
}

func TestEnsureSetsAndKeepsAdaptiveAndPace(t *testing.T) {
	rules := live.Connect(t).Rules()
	plain := willow.CreateRuleRequest{Name: "calls", KeyValues: willow.KV{"host": willow.Any}, Limit: 100, Per: 60_000}
	paced := plain
	paced.Adaptive, paced.Burst = true, 5
	for i, request := range []willow.CreateRuleRequest{plain, paced, plain} {
		rule, err := rules.Ensure(t.Context(), request)
		if err != nil || rule.Adaptive != (i > 0) || i > 0 && *rule.Burst != 5 {
			t.Errorf("step %d: %+v, %v", i, rule, err)
		}
	}
}
