package calls_test

import (
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/live"
)

func TestUsageBeyondABudgetRefusesACostOfZero(t *testing.T) {
	rules, ctx, keys := live.Connect(t).Rules(), t.Context(), willow.KV{"tenant": "acme"}
	rule := willow.CreateRuleRequest{Name: "budget", KeyValues: keys, Limit: 1000, Per: 3_600_000, Unit: "tokens"}
	if _, err := rules.Create(ctx, rule); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		tokens            uint64
		isUsed, isAllowed bool
	}{{0, false, true}, {1200, true, true}, {0, false, false}} {
		entry := willow.CheckEntry{KeyValues: keys, Costs: willow.Costs{"tokens": step.tokens}, AlreadyUsed: step.isUsed}
		if reply, err := rules.Check(ctx, willow.CheckRequest{Entries: []willow.CheckEntry{entry}}); err != nil || reply.Allowed != step.isAllowed {
			t.Errorf("step %d: %+v, %v", i, reply, err)
		}
	}
}
