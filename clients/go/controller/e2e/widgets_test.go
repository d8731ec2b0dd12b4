package e2e

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	"k8s.io/apiextensions-apiserver/test/integration/fixtures"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/controller/e2e/cluster"
	"github.com/willow-project/willow/clients/go/willowtest"
)

var (
	objects  = flag.Int("objects", 200, "how many objects keep changing")
	duration = flag.Duration("duration", 15*time.Second, "how long they change, while replicas and servers are killed")
)

// firstDelay is the delay after the first failure of an object. It doubles with each failure.
const firstDelay = 500 * time.Millisecond

const namespace = "default"

// creators is how many objects are created at the same time.
const creators = 50

// widgets are the objects of the test.
type widgets struct {
	t      *testing.T
	client dynamic.ResourceInterface
	mu     sync.Mutex
	// versions has the newest version of each object.
	versions map[string]int
}

func newWidgets(t *testing.T, servers *cluster.Cluster) *widgets {
	client := createCRD(t, servers, widgetKind, "widgets")
	resource := widgetKind.GroupVersion().WithResource("widgets")
	return &widgets{t: t, client: client.Resource(resource).Namespace(namespace), versions: map[string]int{}}
}

// createCRD lets the API server have objects of this kind.
func createCRD(t *testing.T, servers *cluster.Cluster, kind schema.GroupVersionKind, plural string) dynamic.Interface {
	t.Helper()
	crds, err := clientset.NewForConfig(servers.Config())
	if err != nil {
		t.Fatal(err)
	}
	client, err := dynamic.NewForConfig(servers.Config())
	if err != nil {
		t.Fatal(err)
	}
	crd := &apiextensions.CustomResourceDefinition{
		ObjectMeta: meta.ObjectMeta{Name: plural + "." + kind.Group},
		Spec: apiextensions.CustomResourceDefinitionSpec{
			Group: kind.Group, Scope: apiextensions.NamespaceScoped,
			Names: apiextensions.CustomResourceDefinitionNames{
				Plural: plural, Singular: strings.ToLower(kind.Kind), Kind: kind.Kind, ListKind: kind.Kind + "List",
			},
			Versions: []apiextensions.CustomResourceDefinitionVersion{{
				Name: kind.Version, Served: true, Storage: true,
				Schema: &apiextensions.CustomResourceValidation{OpenAPIV3Schema: &apiextensions.JSONSchemaProps{
					Type: "object", XPreserveUnknownFields: new(true),
				}},
				Subresources: &apiextensions.CustomResourceSubresources{Status: &apiextensions.CustomResourceSubresourceStatus{}},
			}},
		},
	}
	if _, err := fixtures.CreateNewV1CustomResourceDefinition(crd, crds, client); err != nil {
		t.Fatal(err)
	}
	return client
}

func (w *widgets) create(name string, isBroken bool) {
	widget := newWidget()
	widget.SetName(name)
	widget.Object["spec"] = map[string]any{"version": int64(1), "broken": isBroken}
	if _, err := w.client.Create(w.t.Context(), widget, meta.CreateOptions{}); err != nil {
		w.t.Error(err)
		return
	}
	if !isBroken {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.versions[name] = 1
	}
}

// createAll creates the objects that keep changing.
func (w *widgets) createAll(count int) {
	var creating sync.WaitGroup
	for first := range creators {
		creating.Go(func() {
			for i := first; i < count; i += creators {
				w.create(fmt.Sprint("widget-", i), false)
			}
		})
	}
	creating.Wait()
}

// change changes a random object. While the API server is away, it tries again.
func (w *widgets) change(ctx context.Context, names []string) {
	w.mu.Lock()
	name := names[rand.IntN(len(names))]
	version := w.versions[name] + 1
	w.mu.Unlock()
	patch := fmt.Appendf(nil, `{"spec":{"version":%d}}`, version)
	for ctx.Err() == nil {
		if _, err := w.client.Patch(ctx, name, types.MergePatchType, patch, meta.PatchOptions{}); err == nil {
			w.mu.Lock()
			w.versions[name] = version
			w.mu.Unlock()
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// TestEveryObjectIsReconciledToItsNewestVersion runs three replicas of a controller, while everything is killed in turn.
func TestEveryObjectIsReconciledToItsNewestVersion(t *testing.T) {
	servers := willowtest.StartCluster(t, 3)
	kubernetes := cluster.Start(t)
	widgets, recorder := newWidgets(t, kubernetes), newRecorder(t)
	widgets.create("broken", true)
	widgets.createAll(*objects)
	replicas := &replicas{t: t, recorder: recorder, running: map[string]*exec.Cmd{}, environment: append(kubernetes.Environment(),
		willowVariable+"="+servers.URLs(), recorderVariable+"="+recorder.server.URL)}
	for range 3 {
		replicas.start()
	}

	changing, stop := context.WithTimeout(t.Context(), *duration)
	defer stop()
	var writers sync.WaitGroup
	names := slices.Collect(maps.Keys(widgets.versions))
	for part := range slices.Chunk(names, (len(names)+3)/4) {
		writers.Go(func() {
			for changing.Err() == nil {
				// The last change is made, too.
				widgets.change(t.Context(), part)
			}
		})
	}
	faults := []func(){
		func() { replicas.killOne(); replicas.start() },
		func() { servers.Leader(t).Restart(t) },
		func() { kubernetes.Restart(t) },
	}
	for round := 0; changing.Err() == nil; round++ {
		faults[round%len(faults)]()
		time.Sleep(*duration / 10)
	}
	writers.Wait()

	behind := widgets.waitUntilSeen(recorder, time.Minute+*duration)
	if len(behind) > 0 {
		t.Errorf("%d objects were forgotten, such as %v", len(behind), behind[:min(5, len(behind))])
	}
	t.Logf("%d objects, %d reconciles", len(widgets.versions), recorder.total)
	checkBackoff(t, replicas, servers.Nodes[0].Client(t).Queue("widgets"))
}

func (w *widgets) waitUntilSeen(recorder *recorder, limit time.Duration) []string {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		behind := recorder.behind(w.versions)
		if len(behind) == 0 || time.Since(began) > limit {
			return behind
		}
	}
}

// checkBackoff restarts all replicas. The object that always fails must wait on.
func checkBackoff(t *testing.T, replicas *replicas, queue *willow.Queue) {
	tries := func() []time.Time { return replicas.recorder.times("broken") }
	gap := func(tries []time.Time) time.Duration { return tries[len(tries)-1].Sub(tries[len(tries)-2]) }
	for began := time.Now(); len(tries()) < 6 || gap(tries()) < 8*firstDelay; time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("the back-off does not grow")
		}
	}
	before := tries()
	waitUntilDelayed(t, queue)
	for range 3 {
		replicas.killOne()
	}
	for range 3 {
		replicas.start()
	}
	for len(tries()) == len(before) {
		time.Sleep(10 * time.Millisecond)
	}
	// The gap before may include a stall, so it is no lower bound. The time of a log can be 0.5% fast.
	if now := gap(tries()); now < 16*firstDelay*995/1000 {
		t.Errorf("after the restart, the next try came after %s, and the one before after %s", now, gap(before))
	}
}

// waitUntilDelayed waits until Willow knows of the last failure. If the replica dies earlier, others try again when its lease ends.
func waitUntilDelayed(t *testing.T, queue *willow.Queue) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		page, err := queue.Query(t.Context(), nil, willow.InStates(willow.ItemStateDelayed))
		if err == nil && len(page.Items) > 0 {
			return
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("Willow does not hear of the failure: %+v, %v", page, err)
		}
	}
}
