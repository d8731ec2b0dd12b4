package check

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	rbac "k8s.io/api/rbac/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	realdynamic "k8s.io/client-go/dynamic"
	dynamic "k8s.io/client-go/dynamic/fake"
	featuregate "k8s.io/component-base/featuregate/testing"
	defaults "k8s.io/kubernetes/pkg/apis/apps/v1"
	"k8s.io/kubernetes/pkg/features"
)

// The controller of Kubernetes replaces no pod of the chart for an update, whatever else is down. With the policy that charts have by
// default, it does: up to 1.36, the next pod although another one is down, and from 1.37 on, all pods that are not ready at once.
func TestKubernetesLeavesUpdatesToTheChart(t *testing.T) {
	for version, has := range map[string]bool{"up to 1.36": false, "from 1.37 on": true} {
		for name, situation := range map[string]struct{ ready, stopsByDefault []string }{
			"all pods are ready": {[]string{"willow-0", "willow-1", "willow-2"}, []string{"willow-2"}},
			"one pod is down":    {[]string{"willow-1", "willow-2"}, map[bool][]string{false: {"willow-2"}, true: {"willow-0"}}[has]},
			"no pod is ready":    {nil, map[bool][]string{false: {"willow-2"}, true: {"willow-0", "willow-1", "willow-2"}}[has]},
		} {
			t.Run(version+", "+name, func(t *testing.T) {
				featuregate.SetFeatureGateDuringTest(t, utilfeature.DefaultFeatureGate, features.MaxUnavailableStatefulSet, has)
				for _, isDefault := range []bool{false, true} {
					set := func(values string) *apps.StatefulSet {
						set := objectOf[*apps.StatefulSet](t, values)
						if isDefault {
							set.Spec.UpdateStrategy = apps.StatefulSetUpdateStrategy{}
						}
						return set
					}
					k := newKubernetes(t)
					k.apply(set("{}"))
					k.reconcile()
					for pod := range k.pods {
						k.setReady(pod, slices.Contains(situation.ready, pod))
					}
					k.apply(set("{settings: {max_connections: 5000}}"))
					k.reconcile()
					var stopped []string
					for _, pod := range []string{"willow-0", "willow-1", "willow-2"} {
						if k.pods[pod] == nil {
							stopped = append(stopped, pod)
						}
					}
					if expected := map[bool][]string{true: situation.stopsByDefault}[isDefault]; !slices.Equal(stopped, expected) {
						t.Errorf("with the default policy: %v; the controller stops %v, and not %v", isDefault, stopped, expected)
					}
				}
			})
		}
	}
}

// Helm changes the object of an older chart by a patch. Kubernetes refuses the object if settings of the old policy are left.
func TestOlderReleasesCanBeUpgraded(t *testing.T) {
	older := objectOf[*apps.StatefulSet](t, "{}")
	older.Spec.UpdateStrategy = apps.StatefulSetUpdateStrategy{}
	stored := older.DeepCopy()
	defaults.SetObjectDefaults_StatefulSet(stored)
	if stored.Spec.UpdateStrategy.RollingUpdate == nil {
		t.Fatal("the older object has no settings of its policy")
	}
	files, err := rendered(t, "{}")
	if err != nil {
		t.Fatal(err)
	}
	newer, err := json.Marshal(values(t, files["willow/templates/statefulset.yaml"]))
	must(t, err)
	old, err := json.Marshal(older)
	must(t, err)
	current, err := json.Marshal(stored)
	must(t, err)
	fields, err := strategicpatch.NewPatchMetaFromStruct(apps.StatefulSet{})
	must(t, err)
	patch, err := strategicpatch.CreateThreeWayMergePatch(old, newer, current, fields, true)
	must(t, err)
	patched, err := strategicpatch.StrategicMergePatch(current, patch, apps.StatefulSet{})
	must(t, err)
	var result apps.StatefulSet
	must(t, json.Unmarshal(patched, &result))
	if strategy := result.Spec.UpdateStrategy; strategy.Type != apps.OnDeleteStatefulSetStrategyType || strategy.RollingUpdate != nil {
		t.Errorf("the policy is %+v after the upgrade", strategy)
	}
}

// By server-side apply, Helm cannot remove these settings, so the chart says what to do.
func TestHelmNamesTheCureIfItCannotUpgradeAnOlderRelease(t *testing.T) {
	for manager, isRefused := range map[string]bool{"Apply": true, "Update": false} {
		old := &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "apps/v1", "kind": "StatefulSet",
			"metadata": map[string]any{
				"name": "willow", "namespace": "team", "managedFields": []any{map[string]any{"manager": "helm", "operation": manager}},
			},
			"spec": map[string]any{"updateStrategy": map[string]any{
				"type": "RollingUpdate", "rollingUpdate": map[string]any{"partition": int64(0)},
			}},
		}}
		_, err := renderedBeside(t, "{}", stored{dynamic.NewSimpleDynamicClient(runtime.NewScheme(), old)})
		if isRefused != (err != nil && strings.Contains(err.Error(), "kubectl patch statefulset willow --namespace team")) {
			t.Errorf("with the operation %s: %v", manager, err)
		}
	}
}

// stored is what Helm finds in the cluster.
type stored struct{ client *dynamic.FakeDynamicClient }

func (s stored) GetClientFor(_, kind string) (realdynamic.NamespaceableResourceInterface, bool, error) {
	resource := schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: strings.ToLower(kind) + "s"}
	return s.client.Resource(resource), true, nil
}

// Real nodes, the real controller, and the pod that updates them, with no more rights than the chart gives it.
func TestUpdatesKeepTheMajority(t *testing.T) {
	r := start(t)
	m := &machines{kubernetes: newKubernetes(t), release: r, runs: map[string]types.UID{}}
	const first, second, broken = "certificates: {from: cert-manager}", ", settings: {max_connections: 5000}", ", settings: {max_connections: many}"
	apply := func(settings string) {
		r.apply("{" + first + settings + "}")
		m.apply(r.set)
	}
	apply("")
	m.until("all nodes are ready", m.isComplete)
	updates := m.startUpdates()
	m.until("the first update ends", updates.isDone)

	before := m.ids()
	m.turn("willow-0", false)
	m.until("a pod is down", func() bool { return !m.isComplete() })
	apply(second)
	m.until("the update waits", updates.hasLooked(10))
	if now := m.ids(); now[1] != before[1] || now[2] != before[2] {
		t.Errorf("the pods %v became %v while willow-0 was down", before, now)
	}
	m.turn("willow-0", true)
	m.until("the second update ends", updates.isDone)

	before = m.ids()
	apply(broken)
	m.until("a new pod fails", func() bool { return m.hasCrashed("willow-2") })
	m.until("the update waits", updates.hasLooked(10))
	if now := m.ids(); now[0] != before[0] || now[1] != before[1] {
		t.Errorf("the pods %v became %v although the new version does not start", before, now)
	}
	apply("")
	m.until("the last update ends", updates.isDone)
}

// isComplete says whether all pods are ready and as the StatefulSet says now.
func (m *machines) isComplete() bool {
	m.lock.Lock()
	defer m.lock.Unlock()
	for number := range 3 {
		pod := m.pods[fmt.Sprintf("willow-%d", number)]
		if !isReady(pod) || pod.Labels[apps.ControllerRevisionHashLabelKey] != m.set.Status.UpdateRevision {
			return false
		}
	}
	return m.set.Status.ObservedGeneration == m.set.Generation
}

// ids returns the ids of all pods. A new pod has a new one.
func (m *machines) ids() [3]string {
	m.lock.Lock()
	defer m.lock.Unlock()
	var ids [3]string
	for number := range ids {
		if pod := m.pods[fmt.Sprintf("willow-%d", number)]; pod != nil {
			ids[number] = string(pod.UID)
		}
	}
	return ids
}

// updater is the pod that updates the others.
type updater struct {
	machines *machines
	// done accepts connections when there is nothing to do.
	done string
	// looks counts how often it has looked at the pods.
	looks atomic.Int64
	role  *rbac.Role
}

// startUpdates starts the container of the Deployment as a process. Its Kubernetes is [updater.ServeHTTP].
func (m *machines) startUpdates() *updater {
	t, r := m.t, m.release
	t.Helper()
	u := &updater{machines: m, done: freeAddress(t), role: named[*rbac.Role](t, "{}", "willow-updates")}
	account := t.TempDir()

	spec := &objectOf[*apps.Deployment](t, "{certificates: {from: cert-manager}}").Spec.Template.Spec
	r.specs["updates"] = spec
	arguments := slices.Clone(spec.Containers[0].Args)
	for at, argument := range arguments {
		arguments[at] = strings.Replace(argument, "0.0.0.0:7272", u.done, 1)
	}
	command := r.command("updates", append(arguments, "--every", "200ms", "--service-account", account)...)
	command.Env = append(command.Env, startAPI(t, u).connect(t, account)...)
	u.run(command)
	return u
}

// apiServer stands in for that of Kubernetes.
type apiServer struct {
	*httptest.Server
	ca []byte
}

func startAPI(t *testing.T, handler http.Handler) apiServer {
	t.Helper()
	ca, files := sign(t, &certmanager.CertificateSpec{IsCA: true, Duration: &meta.Duration{Duration: patience * 60}}, nil)
	_, certificate := sign(t, &certmanager.CertificateSpec{
		Duration: &meta.Duration{Duration: patience * 60}, Usages: []certmanager.KeyUsage{certmanager.UsageServerAuth},
	}, ca)
	pair, err := tls.X509KeyPair(certificate["tls.crt"], certificate["tls.key"])
	must(t, err)
	server := httptest.NewUnstartedServer(handler)
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return apiServer{server, files["tls.crt"]}
}

// connect writes the files of a service account, and returns the variables that Kubernetes gives each container.
func (s apiServer) connect(t *testing.T, account string) []string {
	t.Helper()
	must(t, os.MkdirAll(account, 0o700))
	for name, content := range map[string][]byte{"ca.crt": s.ca, "namespace": []byte("team"), "token": []byte("secret")} {
		must(t, os.WriteFile(filepath.Join(account, name), content, 0o600))
	}
	host, port, err := net.SplitHostPort(s.Listener.Addr().String())
	must(t, err)
	return []string{"KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port}
}

func (u *updater) run(command *exec.Cmd) {
	t := u.machines.t
	log, err := os.Create(filepath.Join(u.machines.release.dir, "updates.log"))
	must(t, err)
	command.Stderr = log
	must(t, command.Start())
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
		said, _ := os.ReadFile(log.Name())
		t.Logf("the pod that updates the others has said:\n%s", said)
	})
}

// isDone is its readiness probe.
func (u *updater) isDone() bool {
	connection, err := net.Dial("tcp", u.done)
	if err == nil {
		connection.Close()
	}
	return err == nil && u.machines.isComplete()
}

func (u *updater) hasLooked(times int64) func() bool {
	until := u.looks.Load() + times
	return func() bool { return u.looks.Load() >= until }
}

// ServeHTTP answers as the API server of Kubernetes does. It knows the Role of the chart and its PodDisruptionBudget.
func (u *updater) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	parts := strings.Split(strings.Trim(request.URL.Path, "/"), "/")
	at := slices.Index(parts, "team")
	resource, name := parts[at+1], parts[at+2]
	if len(parts) > at+3 {
		resource += "/" + parts[at+3]
	}
	verb := map[string]string{"GET": "get", "DELETE": "delete", "POST": "create"}[request.Method]
	if !slices.ContainsFunc(u.role.Rules, func(rule rbac.PolicyRule) bool {
		return slices.Contains(rule.Resources, resource) && slices.Contains(rule.ResourceNames, name) && slices.Contains(rule.Verbs, verb)
	}) {
		u.machines.t.Errorf("the Role does not allow: %s %s %s", verb, resource, name)
		answer(w, http.StatusForbidden, meta.Status{Message: "not allowed"})
		return
	}
	k := u.machines.kubernetes
	k.lock.Lock()
	defer k.lock.Unlock()
	if resource == "statefulsets" {
		u.looks.Add(1)
		answer(w, http.StatusOK, k.set)
		return
	}
	pod := k.pods[name]
	if pod == nil {
		answer(w, http.StatusNotFound, meta.Status{Message: "there is no such pod"})
		return
	}
	if request.Method == http.MethodGet {
		answer(w, http.StatusOK, pod)
		return
	}
	// Both kinds of requests name the pod that is meant.
	if body, err := io.ReadAll(request.Body); err != nil || !strings.Contains(string(body), fmt.Sprintf(`"uid":"%s"`, pod.UID)) {
		answer(w, http.StatusConflict, meta.Status{Message: "this is another pod"})
		return
	}
	if resource == "pods/eviction" && !mayEvict(k.pods, pod) {
		answer(w, http.StatusTooManyRequests, meta.Status{Message: "Cannot evict pod as it would violate the pod's disruption budget."})
		return
	}
	k.remove(name)
	answer(w, http.StatusOK, meta.Status{Status: meta.StatusSuccess})
}

// mayEvict is what Kubernetes does with `maxUnavailable: 1`.
func mayEvict(pods map[string]*core.Pod, pod *core.Pod) bool {
	ready := 0
	for _, one := range pods {
		if isReady(one) {
			ready++
		}
	}
	return ready == 3 || !isReady(pod) && ready == 2
}

func answer(w http.ResponseWriter, status int, object any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(object)
}

// objectOf returns the only object of this type in a release.
func objectOf[T any](t *testing.T, values string) T {
	t.Helper()
	for _, object := range render(t, values) {
		if object, isIt := object.(T); isIt {
			return object
		}
	}
	t.Fatal("the release has no such object")
	panic("unreachable")
}

// named returns the object of this type that has the name.
func named[T meta.Object](t *testing.T, values, name string) T {
	t.Helper()
	for _, object := range render(t, values) {
		if object, isIt := object.(T); isIt && object.GetName() == name {
			return object
		}
	}
	t.Fatalf("the release has no such object with the name %s", name)
	panic("unreachable")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
