package limits

import (
	"fmt"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestAdaptiveAndPaceFollowTheObject(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	w := newCluster(t, servers)
	for _, step := range [][2]string{
		{"per: 1m, adaptive: true, burst: 5", "true true 5"},
		{"per: 1m, adaptive: true", "true false 0"},
		{"per: 1m, burst: 3", "false true 3"},
		{"per: 1m, pace: true", "false true 0"},
		{"adaptive: true", "true false 0"},
		{"", "false false 0"},
	} {
		w.apply("partner", "{keys: 'host=*', limit: 60, "+step[0]+"}")
		w.expect("partner", "True", "in force")
		rule, burst := ruleOf(t, servers, "partner"), uint64(0)
		if rule.Burst != nil {
			burst = *rule.Burst
		}
		if got := fmt.Sprint(rule.Adaptive, rule.Pace, burst); got != step[1] {
			t.Errorf("%s: %s", step[0], got)
		}
		if w.look(true); ruleOf(t, servers, "partner").Revision != rule.Revision {
			t.Errorf("%s: the controller keeps changing the rule", step[0])
		}
	}
}

func TestTheStatusHasTheCurrentLimit(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	w := newCluster(t, servers)
	w.apply("partner", "{keys: 'host=*', limit: 2, adaptive: true}")
	hold, err := servers.Hold(t.Context(), willow.KV{"host": "a"})
	if err != nil {
		t.Fatal(err)
	}
	_ = hold.Overloaded(0)
	if err := hold.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.after(measureEvery)
	if object, _ := w.read("partner"); object.Object["status"].(map[string]any)["used"] != "0 of 1" {
		t.Error(object.Object["status"])
	}
}
