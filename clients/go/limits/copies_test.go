package limits

import (
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestLimitsAreInForceForAnIsolatedQueue(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	if _, err := servers.Queue("deployments").Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	w := newCluster(t, servers)
	w.apply("per-branch", perBranch)
	if _, err := servers.Queue("deployments").Isolate(t.Context(), willow.IsolateQueueRequest{CopyRules: true, Space: "own"}); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if space, err := servers.Spaces().Get(t.Context(), "own"); err == nil && space.MovingTo == nil {
			break
		} else if time.Now().After(deadline) {
			t.Fatal(space, err)
		}
	}
	isolated := servers.Space("own")
	expect := func(name string, limit willow.Limit) {
		t.Helper()
		w.expect(name, "True", "in force")
		if rule := ruleOf(t, isolated, name); rule == nil || rule.Limit != limit || rule.Overrides != ruleOf(t, servers, name).Overrides {
			t.Errorf("%s: %+v", name, rule)
		}
	}
	w.apply("per-branch", strings.ReplaceAll(perBranch, "limit: 1", "limit: 2"))
	expect("per-branch", 2)
	w.apply("new", "{keys: 'namespace=*', limit: 1, overrides: [{name: shop, keys: 'namespace=shop', limit: 3}]}")
	expect("new", 1)

	if _, err := isolated.Rules().Update(t.Context(), "new", willow.UpdateRuleRequest{Limit: 9, Mode: willow.RuleModeEnforce}); err != nil {
		t.Fatal(err)
	}
	w.after(lookEvery)
	expect("new", 1)

	if _, err := isolated.Rules().Create(t.Context(), willow.CreateRuleRequest{Name: "taken", KeyValues: willow.KV{"a": 1}}); err != nil {
		t.Fatal(err)
	}
	w.apply("taken", "{keys: 'b=*', limit: 1}")
	w.expect("taken", "False", "not in force for the isolated queue deployments")

	w.delete("new")
	w.delete("taken")
	w.look(true)
	w.after(goneFor)
	if ruleOf(t, servers, "new") != nil || ruleOf(t, isolated, "new") != nil || ruleOf(t, isolated, "taken") == nil {
		t.Error("it deletes its own rules, and no others")
	}
}
