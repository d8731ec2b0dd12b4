package limits

import (
	"testing"

	"github.com/willow-project/willow/clients/go/willowtest"
)

func TestOverridesCanSwapTheirKeys(t *testing.T) {
	w := newCluster(t, willowtest.Start(t).Client(t))
	w.apply("a", "{keys: a=*, limit: 1, overrides: [{name: x, keys: a=shop, limit: 3}, {name: z, keys: a=pay, limit: 2}]}")
	w.apply("a", "{keys: a=*, limit: 1, overrides: [{name: x, keys: a=pay, limit: 3}, {name: z, keys: a=shop, limit: 2}]}")
	w.expect("a", "True", "in force")
	override, err := w.servers.Rules().Overrides("a").Get(t.Context(), "x")
	if err != nil || override.KeyValues["a"] != "pay" || ruleOf(t, w.servers, "a").Overrides != 2 {
		t.Error(override, err)
	}
}

func TestANamespaceThatIsReadAsANumberIsReported(t *testing.T) {
	w := newCluster(t, willowtest.Start(t).Client(t))
	w.apply("a", "{keys: namespace=701, limit: 0}")
	w.expect("a", "True", `write namespace="701"`)
	w.apply("b", "{keys: namespace=*, limit: 1, overrides: [{name: x, keys: namespace=701, limit: 0}]}")
	w.expect("b", "True", noRollout)
}
