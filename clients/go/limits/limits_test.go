package limits

import (
	"context"
	"errors"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/cache/informertest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/yaml"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// world is a Kubernetes cluster with a controller that begins now. Its clock stands still.
type world struct {
	*term
	t     *testing.T
	clock time.Time
	said  *events.FakeRecorder
}

// newCluster returns a cluster in which limits are defined.
func newCluster(t *testing.T, servers *willow.Client) *world {
	t.Helper()
	definition := &unstructured.Unstructured{Object: map[string]any{
		"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": map[string]any{"name": "limits.willow.dev"},
	}}
	objects := fake.NewClientBuilder().WithObjects(definition).WithStatusSubresource(newObject()).Build()
	said := events.NewFakeRecorder(100)
	w := &world{t: t, clock: time.Now(), said: said}
	w.term = (&keeper{
		objects: objects, uncached: objects, events: said, servers: servers, queue: "deployments", namespace: "willow-system", woken: make(chan struct{}, 1),
		now: func() time.Time { return w.clock },
	}).newTerm(nil)
	w.restart()
	return w
}

// restart lets another replica take over.
func (w *world) restart() {
	w.t.Helper()
	record, err := w.loadRecord(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	w.term = w.keeper.newTerm(record)
}

// apply creates or changes an object, as git has it.
func (w *world) apply(name, spec string) {
	w.t.Helper()
	object, isNew := newObject(), false
	err := w.objects.Get(w.t.Context(), client.ObjectKey{Name: name}, object)
	if err != nil {
		isNew = true
		object.SetName(name)
	}
	fields := map[string]any{}
	if err := yaml.Unmarshal([]byte(spec), &fields); err != nil {
		w.t.Fatal(err)
	}
	object.Object["spec"] = fields
	object.SetGeneration(object.GetGeneration() + 1)
	if isNew {
		err = w.objects.Create(w.t.Context(), object)
	} else {
		err = w.objects.Update(w.t.Context(), object)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.look(true)
}

func (w *world) delete(name string) {
	w.t.Helper()
	object := newObject()
	object.SetName(name)
	if err := w.objects.Delete(w.t.Context(), object); err != nil {
		w.t.Fatal(err)
	}
}

// look lets the controller look at everything.
func (w *world) look(isWoken bool) {
	w.t.Helper()
	if err := w.term.look(w.t.Context(), isWoken); err != nil {
		w.t.Fatal(err)
	}
}

// after lets time pass.
func (w *world) after(duration time.Duration) {
	w.t.Helper()
	w.clock = w.clock.Add(duration)
	w.look(false)
}

// read returns an object, and the conditions in its status.
func (w *world) read(name string) (*unstructured.Unstructured, []any) {
	w.t.Helper()
	object := newObject()
	if err := w.objects.Get(w.t.Context(), client.ObjectKey{Name: name}, object); err != nil {
		w.t.Fatal(err)
	}
	conditions, _, _ := unstructured.NestedSlice(object.Object, "status", "conditions")
	return object, conditions
}

// expect checks the condition Ready of an object.
func (w *world) expect(name, status, message string) {
	w.t.Helper()
	object, conditions := w.read(name)
	if len(conditions) != 1 {
		w.t.Fatal(name, conditions)
	}
	condition := conditions[0].(map[string]any)
	text, _ := condition["message"].(string)
	if condition["status"] != status || !strings.Contains(text, message) || condition["observedGeneration"] != object.GetGeneration() {
		w.t.Errorf("%s: %v", name, condition)
	}
}

func ruleOf(t *testing.T, servers *willow.Client, name string) *willow.Rule {
	t.Helper()
	rule, err := servers.Rules().Get(t.Context(), name)
	if errors.Is(err, willow.ErrRuleNotFound) {
		return nil
	}
	if err != nil {
		t.Fatal(err)
	}
	return rule
}

const perBranch = "{keys: 'repo=* branch=*', limit: 1, overrides: [{name: main, keys: 'repo=* branch=main', limit: 3}]}"

func TestARuleIsAsItsObjectSays(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	rules := servers.Rules()
	// The controller does not mistake the new rule for one of the people who have deleted this one.
	if _, err := rules.Create(t.Context(), willow.CreateRuleRequest{Name: "per-branch", KeyValues: willow.KV{"a": 1}}); err != nil {
		t.Fatal(err)
	}
	if err := rules.Delete(t.Context(), "per-branch"); err != nil {
		t.Fatal(err)
	}
	w := newCluster(t, servers)
	w.apply("per-branch", perBranch)
	w.expect("per-branch", "True", "in force")
	first := ruleOf(t, servers, "per-branch")
	w.apply("per-branch", strings.ReplaceAll(perBranch, "limit: 1", "limit: 2"))
	second := ruleOf(t, servers, "per-branch")
	if second.Limit != 2 || second.ID != first.ID || second.Overrides != 1 {
		t.Errorf("%+v", second)
	}
	if changes, err := servers.Changes(t.Context(), willow.QueryChangesRequest{ID: "per-branch"}); err != nil || len(changes.Changes) != 5 {
		t.Errorf("an edit is no update in place: %+v, %v", changes, err)
	}

	for name, change := range map[string]func(ctx context.Context) error{
		"limit": func(ctx context.Context) error {
			_, err := rules.Update(ctx, "per-branch", willow.UpdateRuleRequest{Limit: 9, Mode: willow.RuleModeShadow, Per: new(willow.Millis(1000))})
			return err
		},
		"name": func(ctx context.Context) error {
			_, err := rules.Update(ctx, "per-branch", willow.UpdateRuleRequest{Name: "mine", Limit: 2, Mode: willow.RuleModeEnforce})
			return err
		},
		"override": func(ctx context.Context) error { return rules.Overrides("per-branch").Delete(ctx, "main") },
		"rule":     func(ctx context.Context) error { return rules.Delete(ctx, "per-branch") },
	} {
		if err := change(t.Context()); err != nil {
			t.Fatal(name, err)
		}
		w.look(false)
		now := ruleOf(t, servers, "per-branch")
		if now == nil || now.Limit != 2 || now.Mode != willow.RuleModeEnforce || now.Per != nil || now.Overrides != 1 {
			t.Errorf("%s was changed by hand, and is not corrected: %+v", name, now)
		}
	}

	// It looks at its own change once more.
	w.look(false)
	compareAt := w.compareAt
	if w.after(time.Second); w.compareAt != compareAt {
		t.Error("it compares everything, and nobody has changed something")
	}
	w.delete("per-branch")
	w.look(true)
	if ruleOf(t, servers, "per-branch") == nil {
		t.Error("there may be a new object in a moment")
	}
	w.after(goneFor)
	if ruleOf(t, servers, "per-branch") != nil || len(w.record.entries) != 0 {
		t.Error("the object is gone, and its rule is not")
	}
}

func TestRulesOfOthersAreTheirs(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	w, rules, ctx := newCluster(t, servers), servers.Rules(), t.Context()
	for name, limit := range map[string]willow.Limit{"same": 1, "other": 2} {
		if _, err := rules.Create(ctx, willow.CreateRuleRequest{Name: name, KeyValues: willow.KV{name: willow.Any}, Limit: limit}); err != nil {
			t.Fatal(err)
		}
	}
	w.apply("other", "{keys: other=*, limit: 1}")
	w.expect("other", "False", "limit 2 instead of 1")
	w.apply("taken", "{keys: same=*, limit: 1}")
	w.expect("taken", "False", "the rule same in Willow has the same keys")
	w.apply("same", "{keys: same=*, limit: 1}")
	w.expect("same", "True", "will stay")
	w.apply("same", "{keys: same=*, limit: 3}")
	w.expect("same", "True", "will stay")
	if rule := ruleOf(t, servers, "same"); rule.Limit != 3 {
		t.Errorf("the object has taken the rule over, and cannot change it: %+v", rule)
	}
	if _, err := rules.Update(ctx, "same", willow.UpdateRuleRequest{Limit: 4, Mode: willow.RuleModeEnforce}); err != nil {
		t.Fatal(err)
	}
	w.look(false)
	w.expect("same", "False", "limit 4 instead of 3")
	w.apply("replaced", "{keys: a=*, limit: 1}")
	if err := rules.Delete(ctx, "replaced"); err != nil {
		t.Fatal(err)
	}
	mine, err := rules.Create(ctx, willow.CreateRuleRequest{Name: "replaced", KeyValues: willow.KV{"b": willow.Any}, Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	w.look(false)
	w.expect("replaced", "False", "other keys")
	for _, name := range []string{"same", "other", "replaced"} {
		w.delete(name)
	}
	w.look(true)
	w.after(goneFor)
	if now := ruleOf(t, servers, "replaced"); now == nil || now.Revision != mine.Revision {
		t.Errorf("somebody has replaced the rule, and it was changed or deleted: %+v", now)
	}
	if same, other := ruleOf(t, servers, "same"), ruleOf(t, servers, "other"); same == nil || same.Limit != 4 || other == nil {
		t.Errorf("rules of others are gone or changed: %+v, %+v", same, other)
	}
}

func TestARuleThatARestoreBringsBackIsStillItsOwn(t *testing.T) {
	original, empty := willowtest.Start(t).Client(t), willowtest.Start(t).Client(t)
	w := newCluster(t, original)
	w.apply("a", "{keys: a=*, limit: 5}")
	w.servers = empty
	w.restart()
	w.apply("a", "{keys: a=*, limit: 1}")
	w.servers = original
	w.restart()
	w.look(true)
	if rule := ruleOf(t, original, "a"); rule.Limit != 1 {
		t.Errorf("it has the limit of the backup: %+v", rule)
	}
}

func TestAnAdoptedRuleFollowsItsObjectAfterARestore(t *testing.T) {
	// The second server has only the first change, as a backup would.
	original, restored := willowtest.Start(t).Client(t), willowtest.Start(t).Client(t)
	for _, servers := range []*willow.Client{original, restored} {
		if _, err := servers.Rules().Create(t.Context(), willow.CreateRuleRequest{Name: "a", KeyValues: willow.KV{"a": willow.Any}, Limit: 3}); err != nil {
			t.Fatal(err)
		}
	}
	w := newCluster(t, original)
	w.apply("a", "{keys: a=*, limit: 3}")
	w.apply("a", "{keys: a=*, limit: 1}")
	w.servers = restored
	w.restart()
	w.look(true)
	w.expect("a", "True", "will stay")
	if rule := ruleOf(t, restored, "a"); rule.Limit != 1 {
		t.Errorf("it has the limit of the backup: %+v", rule)
	}
}

func TestTwoClustersDoNotFight(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	first, second := newCluster(t, servers), newCluster(t, servers)
	first.apply("jobs", "{keys: host=*, limit: 1}")
	second.apply("jobs", "{keys: host=*, limit: 1}")
	second.apply("jobs", "{keys: host=*, limit: 2}")
	revision := uint64(0)
	for range 5 {
		first.look(false)
		second.look(false)
		now := ruleOf(t, servers, "jobs")
		if revision != 0 && now.Revision != revision {
			t.Fatal("they change the rule again and again")
		}
		revision = now.Revision
	}
	first.expect("jobs", "True", "in force")
	second.expect("jobs", "False", "limit 1 instead of 2")
	second.delete("jobs")
	second.look(true)
	if second.after(goneFor); ruleOf(t, servers, "jobs") == nil {
		t.Fatal("a cluster has deleted the rule of another one")
	}
}

func TestObjectsCanGoWhileNoControllerRuns(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	w := newCluster(t, servers)
	w.apply("a", "{keys: a=*, limit: 1}")
	w.apply("changed", "{keys: b=*, limit: 1}")
	w.delete("a")
	w.delete("changed")
	if _, err := servers.Rules().Update(t.Context(), "changed", willow.UpdateRuleRequest{Limit: 2, Mode: willow.RuleModeEnforce}); err != nil {
		t.Fatal(err)
	}
	w.restart()
	w.look(true)
	if w.after(goneForAtStart / 2); ruleOf(t, servers, "a") == nil {
		t.Error("the objects of a new installation may not be there yet")
	}
	w.after(goneForAtStart / 2)
	if ruleOf(t, servers, "a") != nil || ruleOf(t, servers, "changed") == nil {
		t.Error("the rule is still there, or one that somebody has changed since is not")
	}
}

func TestRulesOutliveAnUninstallation(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	w := newCluster(t, servers)
	w.apply("a", "{keys: a=*, limit: 1}")
	w.apply("b", "{keys: b=*, limit: 1}")
	definition := &unstructured.Unstructured{}
	definition.SetAPIVersion("apiextensions.k8s.io/v1")
	definition.SetKind("CustomResourceDefinition")
	definition.SetName("limits.willow.dev")
	if err := w.objects.Delete(t.Context(), definition); err != nil {
		t.Fatal(err)
	}
	w.delete("a")
	w.look(true)
	w.clock = w.clock.Add(goneFor)
	if err := w.term.look(t.Context(), true); !errors.Is(err, errNotInstalled) {
		t.Error(err)
	}
	if ruleOf(t, servers, "a") == nil {
		t.Error("an uninstallation has removed limits")
	}
}

func TestARefusalIsSaidOnce(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	w := newCluster(t, servers)
	w.apply("days", "{keys: a=*, limit: 1, per: day, timeZone: Nowhere/Here}")
	w.expect("days", "False", `there is no time zone "Nowhere/Here"`)
	for range 3 {
		w.after(refusedFor)
	}
	if len(w.said.Events) != 1 {
		t.Errorf("%d events", len(w.said.Events))
	}
	w.apply("days", "{keys: a=*, limit: 1, per: day, timeZone: Europe/Berlin}")
	w.expect("days", "True", "in force")
}

func TestAllThatARuleCanDo(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	w := newCluster(t, servers)
	specs := []string{
		"{keys: team=*, limit: 10, shares: [{name: a, keys: team=a, guarantee: 1}]}",
		"{keys: 'host=* size:u8=4', limit: 10, shares: [{name: a, keys: team=a, guarantee: 8}, {name: b, keys: team=b, guarantee: 1}]}",
		"{keys: 'host=* size:u8=4', limit: 10, shares: [{name: a, keys: team=a, guarantee: 1}, {name: b, keys: team=b, guarantee: 9}]}",
		"{keys: 'host=* size:u8=4', limit: 2, shares: [{name: b, keys: team=b, guarantee: 2}]}",
		"{keys: 'host=* size:u8=4', limit: 20, per: 1m 30s, shares: [{name: b, keys: team=b, guarantee: 20}]}",
		"{keys: 'host=* size:u8=4', limit: unlimited, per: month, timeZone: Europe/Berlin, mode: shadow}",
		"{keys: 'host=* size:u8=4', limit: 20, per: week, overrides: [{name: b, keys: host=b size:u8=4, limit: unlimited}]}",
		"{keys: 'host=* size:u8=4', limit: 20, overrides: [{name: b, keys: host=c size:u8=4, limit: 0}]}",
		"{keys: 'host=* size:u8=4', limit: 30, overrides: [{name: c, keys: host=c size:u8=4, limit: 0}, " +
			"{name: b, keys: host=d size:u8=4, limit: 0}]}",
		"{keys: 'host=* size:u8=4', limit: 30, overrides: [{name: b, keys: host=d size:u8=4 team=a, limit: 0}]}",
		"{keys: 'host=* size:u8=4', limit: 30, shares: [{name: a, keys: team=a, guarantee: 1}]}",
		"{keys: 'host=* size:u8=4', limit: 30, overrides: [{name: a, keys: host=* size:u8=4 team=a, limit: 1}]}",
		"{keys: 'host=* size:u8=4', limit: 30, shares: [{name: b, keys: team=a, guarantee: 1}]}",
	}
	for _, spec := range specs[1:] {
		w.apply("all", spec)
		w.expect("all", "True", "")
		w.restart()
		revision := ruleOf(t, servers, "all").Revision
		if w.look(true); ruleOf(t, servers, "all").Revision != revision {
			t.Errorf("%s never becomes what it should be", spec)
		}
	}
	w.apply("twice", "{keys: x=*, limit: 1, overrides: [{name: a, keys: x=1, limit: 2}, {name: b, keys: x=1, limit: 3}]}")
	w.expect("twice", "False", "b: a has the same keys")
	// A share needs a key that the rule does not have.
	w.apply("wrong", specs[0])
	w.expect("wrong", "False", "a: a share divides the limit of each bucket")
	// Several rules can have the same keys.
	w.apply("waiting", "{keys: 'host=* size:u8=4', waiting: 5, overrides: [{name: b, keys: 'host=b size:u8=4', limit: 7}]}")
	w.expect("waiting", "True", "in force")
	w.apply("per-hour", "{keys: 'host=* size:u8=4', limit: 5, per: 1h}")
	w.expect("per-hour", "True", "in force")
}

func TestAChangeNeverLetsEverybodyBegin(t *testing.T) {
	servers := willowtest.Start(t).Client(t)
	w := newCluster(t, servers)
	w.apply("jobs", "{keys: host=*, limit: 1}")
	w.apply("jobs", "{keys: host=*, limit: 9, overrides: [{name: a, keys: host=a, limit: 1}]}")
	w.apply("jobs", "{keys: host=*, limit: 1}")
	changes, err := servers.Changes(t.Context(), willow.QueryChangesRequest{Of: willow.ChangedRule})
	if err != nil {
		t.Fatal(err)
	}
	var order []string
	for _, change := range slices.Backward(changes.Changes) {
		order = append(order, change.What)
	}
	if want := []string{"rule.created", "override.created", "rule.updated", "rule.updated", "override.deleted"}; !slices.Equal(order, want) {
		t.Errorf("between two calls, more can begin on the host a than before and afterwards: %v", order)
	}
}

func TestKeysAreReadAsOnTheCommandLine(t *testing.T) {
	for text, want := range map[string]willow.KV{
		"cluster=* namespace=shop":            {"cluster": willow.Any, "namespace": "shop"},
		" a=1  b=01 c=1.5 d=1.50 e=true ":     {"a": int64(1), "b": "01", "c": 1.5, "d": "1.50", "e": true},
		"a:u8=4 b:string=4 c:f64=2 d=\"*\"":   {"a": uint8(4), "b": "4", "c": 2.0, "d": "*"},
		"`a b`=\"c \\\"d\\\" \\u{e9}\" e=f=g": {"a b": "c \"d\" é", "e": "f=g"},
	} {
		if found, err := parseKeys(text); err != nil || !reflect.DeepEqual(found, want) {
			t.Errorf("%s: %#v, %v", text, found, err)
		}
	}
	for _, text := range []string{"", "a", "a=", "=a", "a=1 a=2", "a:u8=300", "a:u9=3", `a="b`, `a="b"c`, `a="\x"`, `a:u8="4"`} {
		if found, err := parseKeys(text); err == nil {
			t.Errorf("%s: %#v", text, found)
		}
	}
}

func TestTheDefinitionHasAllFields(t *testing.T) {
	text, err := os.ReadFile("manifests/crd.yaml")
	if err != nil {
		t.Fatal(err)
	}
	definition := map[string]any{}
	if err := yaml.Unmarshal(text, &definition); err != nil {
		t.Fatal(err)
	}
	versions, _, _ := unstructured.NestedSlice(definition, "spec", "versions")
	compare := func(fields map[string]any, of reflect.Type) {
		var names []string
		for field := range of.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			names = append(names, name)
		}
		slices.Sort(names)
		if defined := slices.Sorted(maps.Keys(fields)); !slices.Equal(defined, names) {
			t.Errorf("%v: the definition has %v", names, defined)
		}
	}
	properties := func(path ...string) map[string]any {
		path = append([]string{"schema", "openAPIV3Schema", "properties"}, path...)
		found, _, err := unstructured.NestedMap(versions[0].(map[string]any), append(path, "properties")...)
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	compare(properties("spec"), reflect.TypeFor[spec]())
	compare(properties("spec", "properties", "overrides", "items"), reflect.TypeFor[override]())
	compare(properties("spec", "properties", "shares", "items"), reflect.TypeFor[share]())
	compare(properties("status"), reflect.TypeFor[status]())
}

func TestOneReplicaWorks(t *testing.T) {
	server := willowtest.Start(t)
	w := newCluster(t, server.Client(t))
	object := newObject()
	object.SetName("jobs")
	object.Object["spec"] = map[string]any{"keys": "host=*", "limit": int64(1)}
	if err := w.objects.Create(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var replicas sync.WaitGroup
	for range 2 {
		replica := *w.keeper
		replica.now, replica.cache, replica.lock = time.Now, &informertest.FakeInformers{}, willow.KV{"reports": "limits"}
		replicas.Go(func() {
			if err := replica.Start(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	// Others can see the rule before the replica has its answer. The status comes after that.
	isReady := func() bool {
		_, conditions := w.read("jobs")
		return len(conditions) == 1 && conditions[0].(map[string]any)["status"] == "True"
	}
	for began := time.Now(); !isReady(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("nobody creates the rule")
		}
	}
	stop()
	replicas.Wait()
	w.restart()
	if rule, entry := ruleOf(t, w.servers, "jobs"), w.record.entries["jobs"]; rule == nil || entry.Revision != rule.Revision || entry.WasThere {
		t.Errorf("the next replica does not know whose rule this is: %+v", entry)
	}
}

func TestARuleIsOursEvenIfItsReplicaNeverGotTheAnswer(t *testing.T) {
	w := newCluster(t, willowtest.Start(t).Client(t))
	w.apply("jobs", "{keys: host=*, limit: 1}")
	// Only the claim was noted.
	w.record.entries["jobs"] = entry{}
	if err := w.record.save(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.restart()
	w.look(true)
	if entry := w.record.entries["jobs"]; entry.Revision != ruleOf(t, w.servers, "jobs").Revision || entry.WasThere {
		t.Errorf("the next replica does not know whose rule this is: %+v", entry)
	}
}

func TestObjectsSayThatWillowIsAway(t *testing.T) {
	server := willowtest.Start(t)
	w := newCluster(t, server.Client(t))
	w.apply("old", "{keys: a=*, limit: 1}")
	object := newObject()
	object.SetName("new")
	object.SetGeneration(1)
	if err := w.objects.Create(t.Context(), object); err != nil {
		t.Fatal(err)
	}
	w.reportAbsence(t.Context(), errors.New("the server is away"))
	w.expect("old", "True", "in force")
	w.expect("new", "False", "the server is away")
}
