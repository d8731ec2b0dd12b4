package tryout

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/deployments"
	"github.com/willow-project/willow/clients/go/willowtest"
)

const (
	system = "willow-system"
	// aWhile is how long nothing must happen if something must not happen.
	aWhile = 4 * time.Second
	// waits is what Kubernetes says about a version that waits. The policy has this text.
	waits = "waits for its turn in the queue of Willow"
)

// A stage is a control plane, a Willow with access control, and the controller, installed as docs/kubernetes/rollouts.md says.
type stage struct {
	*testing.T
	plane  *controlPlane
	kube   kubernetes.Interface
	server *willowtest.Server
	client *willow.Client
	// admin is the token of the administrator of Willow.
	admin string
	// environment lets commands reach Willow and Kubernetes as an administrator.
	environment []string
	controllers *controllerSet
	// namespace is the one of this situation.
	namespace string
	// fault is why the situation has failed.
	fault string
}

// newStage starts everything. The end of the test stops it.
func newStage(t *testing.T, programs string) *stage {
	plane, server := startControlPlane(t, programs), willowtest.Start(t)
	admin, err := server.Client(t).Access().CreateIdentity(t.Context(), willow.CreateIdentityRequest{
		Name: "admin", Grants: []willow.Grant{{Allow: []string{"admin"}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	s := &stage{
		T: t, plane: plane, kube: plane.kube, server: server, client: server.Client(t, willow.WithToken(admin.Token)), admin: admin.Token,
		environment: []string{
			"KUBECONFIG=" + filepath.Join(plane.folder, "admin.kubeconfig"), "WILLOW_SERVER=" + server.URL, "WILLOW_TOKEN=" + admin.Token,
			"PATH=" + strings.Join([]string{programs, plane.folder, os.Getenv("PATH")}, string(os.PathListSeparator)),
		},
	}
	if err := os.Symlink(os.Getenv("WILLOW_BIN"), filepath.Join(plane.folder, "willow")); err != nil {
		t.Fatal(err)
	}
	s.install()
	return s
}

// fail ends a situation, and notes why.
func (s *stage) fail(format string, arguments ...any) {
	s.Helper()
	s.fault = fmt.Sprintf(format, arguments...)
	s.Fatal(s.fault)
}

func (s *stage) must(err error) {
	s.Helper()
	if err != nil {
		s.fail("%v", err)
	}
}

// until waits for something that must happen.
func (s *stage) until(what string, happens func() bool) {
	s.Helper()
	for began := time.Now(); !happens(); time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > patience {
			s.fail("not within %s: %s", patience, what)
		}
	}
}

// never looks for a while whether something happens that must not.
func (s *stage) never(what string, happens func() bool) {
	s.Helper()
	for began := time.Now(); time.Since(began) < aWhile; time.Sleep(100 * time.Millisecond) {
		if happens() {
			s.fail("%s", what)
		}
	}
}

// try runs a command in a shell, in the folder with the manifests, and returns what it writes.
func (s *stage) try(command string) (string, error) { return s.tryUntil(s.Context(), command) }

// tryUntil is [stage.try] for cleanups: when they run, the context of the test has ended.
func (s *stage) tryUntil(ctx context.Context, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", command)
	// Programs in the background may keep the output open.
	shell.WaitDelay = time.Second
	shell.Dir, shell.Env = "../manifests", append(os.Environ(), s.environment...)
	output, err := shell.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", command, err, strings.TrimSpace(string(output)))
	}
	return string(output), err
}

// run runs a command that must succeed.
func (s *stage) run(command string, arguments ...any) string {
	s.Helper()
	output, err := s.try(fmt.Sprintf(command, arguments...))
	s.must(err)
	return output
}

// space creates a namespace that is deleted when the situation ends.
func (s *stage) space(name string) string {
	s.Helper()
	s.run("kubectl create namespace %s", name)
	s.Cleanup(func() {
		if err := s.kube.CoreV1().Namespaces().Delete(context.Background(), name, meta.DeleteOptions{}); err != nil {
			s.Error(err)
		}
	})
	return name
}

// kubectl runs kubectl in the namespace of the situation.
func (s *stage) kubectl(command string, arguments ...any) string {
	s.Helper()
	return s.run("kubectl --namespace "+s.namespace+" "+command, arguments...)
}

// deploy creates a Deployment whose rollouts wait in line. Changes are made before.
func (s *stage) deploy(name, image string, changes ...func(*apps.Deployment)) {
	s.Helper()
	deployment := newDeployment(name, image)
	for _, change := range changes {
		change(deployment)
	}
	_, err := s.kube.AppsV1().Deployments(s.namespace).Create(s.Context(), deployment, meta.CreateOptions{})
	s.must(err)
}

func newDeployment(name, image string) *apps.Deployment {
	labels := map[string]string{"app": name}
	return &apps.Deployment{
		ObjectMeta: meta.ObjectMeta{Name: name, Annotations: map[string]string{deployments.Queue: "yes"}},
		Spec: apps.DeploymentSpec{
			Replicas: new(int32(1)), Selector: &meta.LabelSelector{MatchLabels: labels},
			Template: core.PodTemplateSpec{
				ObjectMeta: meta.ObjectMeta{Labels: labels},
				Spec:       core.PodSpec{Containers: []core.Container{{Name: "web", Image: image}}},
			},
		},
	}
}

func replicas(count int32) func(*apps.Deployment) {
	return func(deployment *apps.Deployment) { deployment.Spec.Replicas = &count }
}

// running creates a Deployment, and waits until it runs.
func (s *stage) running(name string, changes ...func(*apps.Deployment)) {
	s.Helper()
	s.deploy(name, good, changes...)
	s.untilDone(name, good)
}

func (s *stage) get(name string) *apps.Deployment {
	s.Helper()
	deployment, err := s.kube.AppsV1().Deployments(s.namespace).Get(s.Context(), name, meta.GetOptions{})
	s.must(err)
	return deployment
}

// untilDone waits until all pods have this image.
func (s *stage) untilDone(name, image string) {
	s.Helper()
	s.until(name+" runs "+image, func() bool { return isDone(s.get(name), image) })
}

// isDone reports whether all pods have this image.
func isDone(deployment *apps.Deployment, image string) bool {
	status, wanted := deployment.Status, *deployment.Spec.Replicas
	return deployment.Spec.Template.Spec.Containers[0].Image == image && status.ObservedGeneration >= deployment.Generation &&
		status.UpdatedReplicas == wanted && status.Replicas == wanted && status.AvailableReplicas == wanted
}

// untilHeld waits until a version waits in line.
func (s *stage) untilHeld(name string) {
	s.Helper()
	s.until(name+" waits in line", func() bool { return s.isHeld(name) })
}

func (s *stage) isHeld(name string) bool {
	s.Helper()
	for _, condition := range s.get(name).Status.Conditions {
		if condition.Type == apps.DeploymentProgressing {
			return strings.Contains(condition.Message, waits)
		}
	}
	return false
}

// images returns the images of all pods of a Deployment that are not being deleted, and "" if there is none.
func (s *stage) images(name string) string {
	s.Helper()
	pods, err := s.kube.CoreV1().Pods(s.namespace).List(s.Context(), meta.ListOptions{LabelSelector: "app=" + name})
	s.must(err)
	var images []string
	for _, pod := range pods.Items {
		if pod.DeletionTimestamp == nil {
			images = append(images, pod.Spec.Containers[0].Image)
		}
	}
	return strings.Join(images, " ")
}

// versions returns how many ReplicaSets a Deployment has.
func (s *stage) versions(name string) int {
	s.Helper()
	sets, err := s.kube.AppsV1().ReplicaSets(s.namespace).List(s.Context(), meta.ListOptions{LabelSelector: "app=" + name})
	s.must(err)
	return len(sets.Items)
}

// fill uses the only place of the namespace, until the function that it returns is called.
func (s *stage) fill() (free func()) {
	s.Helper()
	s.deploy("other", bad)
	s.until("the other rollout begins", func() bool { return s.images("other") != "" })
	return sync.OnceFunc(func() { s.kubectl("delete deployment other") })
}

// held creates a Deployment, and changes its image while the namespace is full.
func (s *stage) held(name, image string, changes ...func(*apps.Deployment)) (free func()) {
	s.Helper()
	s.running(name, changes...)
	free = s.fill()
	s.setImage(name, image)
	s.untilHeld(name)
	return free
}

// items returns the items of the namespace that are in these states.
func (s *stage) items(states ...willow.ItemState) []willow.ItemInfo {
	s.Helper()
	here := &willow.Search{Where: map[string]willow.Tests{"namespace": {Eq: s.namespace}}}
	page, err := s.client.Queue("deployments").Query(s.Context(), here, willow.InStates(states...))
	s.must(err)
	return page.Items
}

// untilWaiting waits until so many objects of the namespace wait in Willow.
func (s *stage) untilWaiting(count int) {
	s.Helper()
	s.until(fmt.Sprintf("%d in line", count), func() bool { return len(s.items(willow.ItemStateWaiting)) == count })
}

func (s *stage) setImage(name, image string) {
	s.Helper()
	s.kubectl("set image deployment/%s web=%s", name, image)
}

// manifests returns a new folder. That of the test has the name of the situation, and kubectl splits paths at commas.
func (s *stage) manifests() string {
	folder, err := os.MkdirTemp("", "manifests")
	s.must(err)
	s.Cleanup(func() { _ = os.RemoveAll(folder) })
	return folder
}
