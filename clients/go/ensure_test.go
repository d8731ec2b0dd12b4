package willow_test

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
)

func TestAQueueIsCreatedOnceAndThenChanged(t *testing.T) {
	queue, ctx := connect(t).Queue("mails"), t.Context()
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
	rules, ctx := connect(t).Rules(), t.Context()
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
	rules, ctx := connect(t).Rules(), t.Context()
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
	rules, ctx, tenants := connect(t).Rules(), t.Context(), willow.KV{"tenant": willow.Any}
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
