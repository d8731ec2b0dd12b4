package check

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	certmanager "github.com/cert-manager/cert-manager/pkg/apis/certmanager/v1"
	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/kubernetes/scheme"
	sigsyaml "sigs.k8s.io/yaml"
)

const chartFolder = "../helm/willow"

// cases are values that together use every part of the chart.
var cases = map[string]string{
	"defaults": "{}",
	"everything": `
certificates: {from: cert-manager, names: [willow.example]}
monitoring: {serviceMonitor: true, rules: true, dashboard: true, labels: {release: prometheus}}
networkPolicy: {clients: [{namespaceSelector: {}}]}
access: {issuerCA: kube-root-ca.crt}
settings: {max_connections: 20000, max_memory_bytes: 123456789012, log_format: json}
nodes: 5
spread: preferred
imagePullSecrets: [{name: registry}]
priorityClassName: system-cluster-critical
podAnnotations: {example.com/team: platform}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
storage: {class: fast}
service: {type: LoadBalancer, annotations: {example.com/internal: "true"}}`,
	"another issuer":   "certificates: {from: cert-manager, issuer: {kind: ClusterIssuer, name: company-ca}}",
	"the usual values": usualValues,
	"push workers":     pushValues("https://app.example/jobs"),
	"backups to S3":    s3Values,
	"a restore":        "{backup: {claim: backups, restore: latest}}",
	"zones by label":   "{zones: {from: podLabel}}",
	"a trial":          "{spread: preferred, updates: manual, networkPolicy: {enabled: false}}",
}

var usualValues = `
nodes: 7
image: {tag: ignored, digest: "sha256:` + strings.Repeat("0", 64) + `"}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: disk, operator: Exists}]}]}
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack, labelSelector: {matchLabels: {app: noisy}}}]
topologySpreadConstraints: [{topologyKey: rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule}]
podLabels: {tier: pods}
commonLabels: {team: platform, tier: all}
extraEnv: [{name: TZ, value: UTC}]
podSecurityContext: {runAsUser: null, fsGroup: 1000}
securityContext: {runAsGroup: 7}`

func TestMain(m *testing.M) {
	// Helm reports each symbolic link in the chart.
	slog.SetLogLoggerLevel(slog.LevelWarn)
	os.Exit(m.Run())
}

func TestChartPassesLint(t *testing.T) {
	for name, text := range cases {
		for _, message := range lint.RunAll(chartFolder, values(t, text), "team").Messages {
			// The chart has no icon, which is fine.
			if !strings.Contains(message.Err.Error(), "icon is recommended") {
				t.Errorf("%s: %v", name, message)
			}
		}
	}
}

// The decoder refuses fields that the API does not know, and values of the wrong type.
func TestObjectsFitTheKubernetesAPI(t *testing.T) {
	kinds := map[string]bool{}
	for _, text := range cases {
		for _, object := range render(t, text) {
			kinds[object.GetObjectKind().GroupVersionKind().Kind] = true
		}
	}
	for _, kind := range []string{
		"StatefulSet", "Service", "PodDisruptionBudget", "NetworkPolicy", "Issuer", "Certificate", "ServiceMonitor",
		"PrometheusRule", "ConfigMap", "Deployment", "ServiceAccount", "Role", "RoleBinding",
	} {
		if !kinds[kind] {
			t.Errorf("no case renders a %s", kind)
		}
	}
}

func TestWrongValuesAreRefused(t *testing.T) {
	for _, text := range []string{
		"{node: 3}", "{nodes: 4}", "{certificates: {from: thin air}}", "{settings: {MAX_CONNECTIONS: 1}}", "{settings: {max_conections: 1}}", "{settings: {allow_host: [a]}}", "{spread: no}", "{updates: never}",
		"{certificates: {issuer: {name: without-kind}}}", "{nodes: 1}", "{image: {digest: latest}}", "{zones: {from: node}}",
		"{zones: {from: none, leader: north}}", "{rebuildAfter: soon}", "{podLabels: {app.kubernetes.io/name: other}}",
		"{commonLabels: {app.kubernetes.io/component: nodes}}", "{affinity: {nodeAfinity: {}}}", "{topologySpreadConstraints: [{maxSkew: 1}]}",
	} {
		if _, err := rendered(t, text); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestTheUsualValuesReachThePods(t *testing.T) {
	set := objectOf[*apps.StatefulSet](t, usualValues)
	for _, pod := range []core.PodTemplateSpec{set.Spec.Template, objectOf[*apps.Deployment](t, usualValues).Spec.Template} {
		context := pod.Spec.SecurityContext
		if context.RunAsUser != nil || *context.FSGroup != 1000 || !*context.RunAsNonRoot || pod.Spec.Affinity.NodeAffinity == nil ||
			pod.Labels["tier"] != "pods" || pod.Labels["team"] != "platform" {
			t.Errorf("the pod is %+v", pod)
		}
		for _, container := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			context := container.SecurityContext
			if container.Image != "willow@sha256:"+strings.Repeat("0", 64) || *context.RunAsGroup != 7 || !*context.ReadOnlyRootFilesystem {
				t.Errorf("the container is %+v", container)
			}
		}
	}
	spec := set.Spec.Template.Spec
	apart, spread := spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution, spec.TopologySpreadConstraints
	if len(apart) != 2 || apart[0].TopologyKey != core.LabelHostname || apart[1].TopologyKey != "rack" {
		t.Errorf("the anti-affinity is %+v", apart)
	}
	if len(spread) != 1 || spread[0].TopologyKey != "rack" || !maps.Equal(spread[0].LabelSelector.MatchLabels, set.Spec.Selector.MatchLabels) {
		t.Errorf("the constraints are %+v", spread)
	}
	if *set.Spec.Replicas != 7 || !slices.Contains(spec.Containers[0].Env, core.EnvVar{Name: "TZ", Value: "UTC"}) {
		t.Errorf("the StatefulSet is %+v", set.Spec)
	}
	for _, object := range render(t, usualValues) {
		if object := object.(meta.Object); object.GetLabels()["tier"] != "all" {
			t.Errorf("%s has the labels %v", object.GetName(), object.GetLabels())
		}
	}
}

func TestREADMEHasEachValue(t *testing.T) {
	readme := read(t, filepath.Join(chartFolder, "README.md"))
	documented := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-zA-Z0-9.]+)` \\|").FindAllStringSubmatch(readme, -1) {
		documented[row[1]] = true
	}
	var compare func(prefix string, of map[string]any)
	compare = func(prefix string, of map[string]any) {
		for key, value := range of {
			inner, isMap := value.(map[string]any)
			if name := prefix + key; isMap && len(inner) > 0 && !slices.Contains([]string{"resources", "podSecurityContext", "securityContext"}, name) {
				compare(name+".", inner)
			} else if !documented[name] {
				t.Errorf("README.md has no row for %s", name)
			} else {
				delete(documented, name)
			}
		}
	}
	compare("", values(t, read(t, filepath.Join(chartFolder, "values.yaml"))))
	for name := range documented {
		t.Errorf("README.md explains %s, which does not exist", name)
	}
}

// render returns the objects of a release with the name willow, in the namespace team.
func render(t *testing.T, text string) []runtime.Object {
	t.Helper()
	files, err := rendered(t, text)
	if err != nil {
		t.Fatal(err)
	}
	known := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{scheme.AddToScheme, certmanager.AddToScheme, monitoring.AddToScheme} {
		if err := add(known); err != nil {
			t.Fatal(err)
		}
	}
	decoder := serializer.NewCodecFactory(known, serializer.EnableStrict).UniversalDeserializer()
	var objects []runtime.Object
	for name, content := range files {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		documents := yaml.NewYAMLReader(bufio.NewReader(strings.NewReader(content)))
		for {
			document, err := documents.Read()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatal(err)
			}
			if len(bytes.TrimSpace(document)) == 0 {
				continue
			}
			object, _, err := decoder.Decode(document, nil, nil)
			if err != nil {
				t.Fatalf("%s: %v\n%s", name, err, document)
			}
			objects = append(objects, object)
		}
	}
	return objects
}

// rendered returns the text of each template.
func rendered(t *testing.T, text string) (map[string]string, error) {
	t.Helper()
	return renderedBeside(t, text, nil)
}

// renderedBeside does the same if the cluster has some objects already.
func renderedBeside(t *testing.T, text string, objects engine.ClientProvider) (map[string]string, error) {
	t.Helper()
	chart, err := loader.LoadDir(chartFolder)
	if err != nil {
		t.Fatal(err)
	}
	release := common.ReleaseOptions{Name: "willow", Namespace: "team", Revision: 1, IsInstall: true}
	all, err := util.ToRenderValues(chart, values(t, text), release, common.DefaultCapabilities)
	if err != nil {
		return nil, err
	}
	if objects == nil {
		return engine.Render(chart, all)
	}
	return engine.RenderWithClientProvider(chart, all, objects)
}

func values(t *testing.T, text string) map[string]any {
	t.Helper()
	values := map[string]any{}
	if err := sigsyaml.Unmarshal([]byte(text), &values); err != nil {
		t.Fatal(err)
	}
	return values
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
