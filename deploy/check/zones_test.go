package check

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	rbac "k8s.io/api/rbac/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// zones has the zone of each pod's host. The host of any other pod has none.
var zones = map[string]string{"willow-0": "north", "willow-1": "south", "willow-2": "west"}

func uidOf(pod string) string { return "uid-of-" + pod }

// endpoints answers as the API server of Kubernetes does, and allows only what the Role of the chart does.
func endpoints(t *testing.T) http.Handler {
	role := named[*rbac.Role](t, "{}", "willow-zone")
	var requests atomic.Int64
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		rule := role.Rules[0]
		if request.URL.Path != "/apis/"+rule.APIGroups[0]+"/v1/namespaces/team/"+rule.Resources[0] || rule.Verbs[0] != "list" ||
			request.URL.Query().Get("labelSelector") != discovery.LabelServiceName+"=willow-nodes" {
			t.Errorf("unexpected request: %s", request.URL)
		}
		endpoint := func(pod, uid, zone string) discovery.Endpoint {
			one := discovery.Endpoint{TargetRef: &core.ObjectReference{Kind: "Pod", Name: pod, UID: types.UID(uid)}}
			if zone != "" {
				one.Zone = &zone
			}
			return one
		}
		list := []discovery.EndpointSlice{{}, {Endpoints: []discovery.Endpoint{endpoint("willow-0", "its predecessor", "east")}}}
		switch requests.Add(1) {
		case 1:
			answer(w, http.StatusForbidden, meta.Status{Message: "the RoleBinding does not exist yet"})
			return
		case 2:
			// The new pods are not listed yet.
		default:
			for _, pod := range []string{"willow-0", "willow-1", "willow-2", "willow-3"} {
				list[1].Endpoints = append(list[1].Endpoints, endpoint(pod, uidOf(pod), zones[pod]))
			}
		}
		answer(w, http.StatusOK, discovery.EndpointSliceList{Items: list})
	})
}

// findZone is the init container of a pod.
func (r *release) findZone(pod string, more ...string) *exec.Cmd {
	container := r.spec(pod).InitContainers[0]
	command := r.commandIn(pod, container, slices.Concat(container.Args, more)...)
	r.must(os.MkdirAll(filepath.Join(r.dir, pod, "zone"), 0o700))
	command.Env = append(command.Env, r.api.connect(r.t, filepath.Join(r.dir, pod, "kubernetes"))...)
	return command
}

func TestAPodFindsItsZone(t *testing.T) {
	r := start(t)
	for _, one := range [][2]string{{"willow-0", "zone = \"north\"\n"}, {"willow-3", ""}} {
		output, err := r.findZone(one[0]).CombinedOutput()
		if err != nil || read(t, filepath.Join(r.dir, one[0], "zone", "willow.toml")) != one[1] {
			t.Errorf("%s: %v: %s", one[0], err, output)
		}
	}
	output, err := r.findZone("willow-9", "--wait=1ms").CombinedOutput()
	if err == nil || !strings.Contains(string(output), "does not list this pod") || !strings.Contains(string(output), "zones.from") {
		t.Errorf("a pod that is not listed: %v: %s", err, output)
	}
	// After a reboot of its host, a pod starts even if the API server does not answer.
	r.api.Close()
	if output, err := r.findZone("willow-0", "--wait=1ms").CombinedOutput(); err != nil {
		t.Errorf("the second start: %v: %s", err, output)
	}
}

func TestOnlyTheInitContainerGetsAToken(t *testing.T) {
	spec := objectOf[*apps.StatefulSet](t, "{}").Spec.Template.Spec
	hasToken := func(container core.Container) bool {
		return slices.ContainsFunc(container.VolumeMounts, func(mount core.VolumeMount) bool { return mount.Name == "kubernetes" })
	}
	account := named[*rbac.RoleBinding](t, "{}", "willow-zone").Subjects[0].Name
	if *spec.AutomountServiceAccountToken || hasToken(spec.Containers[0]) || !hasToken(spec.InitContainers[0]) || spec.ServiceAccountName != account {
		t.Errorf("the pod is %+v", spec)
	}
	for _, from := range []string{"podLabel", "none"} {
		values := "{updates: manual, zones: {from: " + from + "}}"
		for _, object := range render(t, values) {
			if _, isRole := object.(*rbac.Role); isRole {
				t.Errorf("%s needs a Role", from)
			}
		}
		spec := objectOf[*apps.StatefulSet](t, values).Spec.Template.Spec
		hasLabel := slices.ContainsFunc(spec.Containers[0].Env, func(variable core.EnvVar) bool {
			return variable.Name == "WILLOW_SERVER_ZONE" && variable.ValueFrom.FieldRef.FieldPath == "metadata.labels['"+core.LabelTopologyZone+"']"
		})
		if len(spec.InitContainers) > 0 || spec.ServiceAccountName != "" || hasLabel != (from == "podLabel") {
			t.Errorf("with %s, the pod is %+v", from, spec)
		}
	}
}
