package check

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/kubernetes/scheme"
	sigsyaml "sigs.k8s.io/yaml"
)

// deploymentsFolder has the chart of the controller for rollouts that wait in line.
const deploymentsFolder = "../helm/willow-deployments"

// deploymentsCases are values that together use every part of this chart.
var deploymentsCases = map[string]string{
	"defaults": "{}",
	"everything": `
willow: {servers: ["https://willow.example"], caSecret: "", tokenSecret: ""}
metrics: {listen: "127.0.0.1:9090", podMonitor: true, labels: {release: prometheus}}
tolerate: [frozen, window=night]
imagePullSecrets: [{name: registry}]
priorityClassName: system-cluster-critical
podAnnotations: {example.com/team: platform}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]`,
	"a trial": `{replicas: 1, metrics: {listen: ""}}`,
}

func TestChartOfTheDeploymentsControllerFitsTheKubernetesAPI(t *testing.T) {
	kinds := map[string]bool{}
	for name, text := range deploymentsCases {
		for _, message := range lint.RunAll(deploymentsFolder, values(t, text), "team").Messages {
			if !strings.Contains(message.Err.Error(), "icon is recommended") {
				t.Errorf("%s: %v", name, message)
			}
		}
		objects, err := deploymentsObjects(t, text)
		if err != nil {
			t.Fatal(name, err)
		}
		for _, object := range objects {
			kinds[object.GetObjectKind().GroupVersionKind().Kind] = true
		}
	}
	want := []string{
		"ClusterRole", "ClusterRoleBinding", "CustomResourceDefinition", "Deployment", "PodDisruptionBudget", "PodMonitor", "Role",
		"RoleBinding", "ServiceAccount", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding",
	}
	if found := slices.Sorted(maps.Keys(kinds)); !slices.Equal(found, want) {
		t.Errorf("the cases render %v", found)
	}
}

func TestDeploymentsControllerRefusesWrongValues(t *testing.T) {
	for text, want := range map[string]string{
		"{replcas: 3}":                                 "additional properties 'replcas' not allowed",
		"{willow: {server: 'https://a'}}":              "additional properties 'server' not allowed",
		"{willow: {servers: ['https://a,https://b']}}": "/willow/servers/0",
		"{tolerate: [=night]}":                         "/tolerate/0",
		"{metrics: {listen: nowhere}}":                 "/metrics/listen",
		"{metrics: {listen: '', podMonitor: true}}":    "set metrics.listen",
	} {
		if _, err := deploymentsObjects(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// Otherwise, it would delete all limits in Kubernetes.
func TestUninstallingTheDeploymentsControllerKeepsLimits(t *testing.T) {
	objects, err := deploymentsObjects(t, "{}")
	if err != nil {
		t.Fatal(err)
	}
	definition := only[*unstructured.Unstructured](t, objects)
	if definition.GetName() != "limits.willow.dev" || definition.GetAnnotations()["helm.sh/resource-policy"] != "keep" {
		t.Errorf("%s has the annotations %v", definition.GetName(), definition.GetAnnotations())
	}
}

// By default, the controller must find the Willow that the other chart installs, in both versions of its certificates.
func TestDeploymentsControllerFindsTheWillowBesideIt(t *testing.T) {
	objects, err := deploymentsObjects(t, "{}")
	if err != nil {
		t.Fatal(err)
	}
	controller := only[*apps.Deployment](t, objects).Spec.Template.Spec
	for _, certificates := range []string{"secrets", "cert-manager"} {
		servers := only[*apps.StatefulSet](t, render(t, "{certificates: {from: "+certificates+"}}")).Spec.Template.Spec
		at := slices.IndexFunc(servers.Containers[0].Env, func(one core.EnvVar) bool { return one.Name == "WILLOW_SERVER" })
		if address := "--willow=" + servers.Containers[0].Env[at].Value; !slices.Contains(controller.Containers[0].Args, address) {
			t.Errorf("%v has not %s", controller.Containers[0].Args, address)
		}
		ca := servers.Volumes[slices.IndexFunc(servers.Volumes, func(one core.Volume) bool { return one.Name == "clients" })].Secret
		if !slices.ContainsFunc(controller.Volumes[0].Projected.Sources, func(source core.VolumeProjection) bool {
			return source.Secret.Name == ca.SecretName && source.Secret.Items[0].Key == ca.Items[0].Key
		}) {
			t.Errorf("the controller does not look for the CA from %s, which is the key %s of %s", certificates, ca.Items[0].Key, ca.SecretName)
		}
	}
}

func TestDeploymentsChartIsExplained(t *testing.T) {
	var names func(prefix string, of map[string]any) []string
	names = func(prefix string, of map[string]any) []string {
		var found []string
		for key, value := range of {
			if inner, isMap := value.(map[string]any); isMap && len(inner) > 0 && key != "resources" {
				found = append(found, names(prefix+key+".", inner)...)
			} else {
				found = append(found, prefix+key)
			}
		}
		return found
	}
	var explained []string
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-zA-Z.]+)` \\|").FindAllStringSubmatch(read(t, deploymentsFolder+"/README.md"), -1) {
		explained = append(explained, row[1])
	}
	exist := names("", values(t, read(t, deploymentsFolder+"/values.yaml")))
	slices.Sort(exist)
	slices.Sort(explained)
	if !slices.Equal(exist, explained) {
		t.Errorf("README.md explains %v, and values.yaml has %v", explained, exist)
	}
}

// Both charts belong to the same release. The version is also that of the image.
func TestChartsHaveTheSameVersion(t *testing.T) {
	willow, deployments := values(t, read(t, chartFolder+"/Chart.yaml")), values(t, read(t, deploymentsFolder+"/Chart.yaml"))
	for _, key := range []string{"version", "appVersion"} {
		if willow[key] != deployments[key] {
			t.Errorf("the %s of %s is %v, and not %v", key, deploymentsFolder, deployments[key], willow[key])
		}
	}
}

// deploymentsObjects returns the objects of a release with the name willow-deployments, in the namespace team.
func deploymentsObjects(t *testing.T, text string) ([]runtime.Object, error) {
	t.Helper()
	chart, err := loader.LoadDir(deploymentsFolder)
	if err != nil {
		return nil, err
	}
	release := common.ReleaseOptions{Name: "willow-deployments", Namespace: "team", Revision: 1, IsInstall: true}
	all, err := util.ToRenderValues(chart, values(t, text), release, common.DefaultCapabilities)
	if err != nil {
		return nil, err
	}
	files, err := engine.Render(chart, all)
	if err != nil {
		return nil, err
	}
	known := runtime.NewScheme()
	if err := errors.Join(scheme.AddToScheme(known), monitoring.AddToScheme(known)); err != nil {
		return nil, err
	}
	decoder := serializer.NewCodecFactory(known, serializer.EnableStrict).UniversalDeserializer()
	var objects []runtime.Object
	for name, content := range files {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		for _, document := range strings.Split(content, "\n---\n") {
			object, _, err := decoder.Decode([]byte(document), nil, nil)
			if strings.HasSuffix(name, "/limits.yaml") {
				definition := &unstructured.Unstructured{}
				object, err = definition, sigsyaml.UnmarshalStrict([]byte(document), &definition.Object)
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w\n%s", name, err, document)
			}
			objects = append(objects, object)
		}
	}
	return objects, nil
}

// only returns the object of this type.
func only[T runtime.Object](t *testing.T, objects []runtime.Object) T {
	t.Helper()
	for _, object := range objects {
		if typed, is := object.(T); is {
			return typed
		}
	}
	var none T
	t.Fatalf("there is no %T", none)
	return none
}
