package tryout

import (
	"fmt"
	"strings"

	apps "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/willow-project/willow/clients/go/deployments"
)

// undoIsGuarded waits for the queued version of web. A plain undo must then name the running revision, and that must work.
func (s *stage) undoIsGuarded(revision int, image string) string {
	s.Helper()
	s.until("the object says why it waits", func() bool { return s.get("web").Annotations[deployments.Waiting] != "" })
	s.onlyUndoTo(revision, image)
	s.until("the object no longer waits", func() bool { return s.get("web").Annotations[deployments.Waiting] == "" })
	return undoGuarded
}

const undoGuarded = "rejected, and the revision that it names works at once"

func (s *stage) onlyUndoTo(revision int, image string) {
	s.Helper()
	flag := fmt.Sprintf("--to-revision=%d", revision)
	if _, err := s.try("kubectl --namespace " + s.namespace + " rollout undo deployment/web"); err == nil || !strings.Contains(err.Error(), flag) {
		s.fail("it is not rejected with the right revision: %v", err)
	}
	s.kubectl("rollout undo deployment/web " + flag)
	s.untilDone("web", image)
}

// twoVersions creates web, and rolls out a second version.
func (s *stage) twoVersions(changes ...func(*apps.Deployment)) {
	s.Helper()
	s.running("web", changes...)
	s.setImage("web", good+"-2")
	s.untilDone("web", good+"-2")
}

func unqueued(deployment *apps.Deployment) { deployment.Annotations = nil }

func rolloutUndo(s *stage) string {
	s.twoVersions()
	defer s.fill()()
	s.setImage("web", good+"-3")
	return s.undoIsGuarded(2, good+"-2")
}

func undoBeforeAnnotation(s *stage) string {
	s.twoVersions(unqueued)
	s.kubectl("annotate deployment web willow.dev/queue=yes")
	defer s.fill()()
	s.setImage("web", good+"-3")
	seen := s.undoIsGuarded(2, good+"-2")
	if s.get("web").Annotations[deployments.Queue] == "" {
		s.fail("it has lost the annotation")
	}
	return seen
}

func undoOnAdoption(s *stage) string {
	s.twoVersions(unqueued)
	defer s.fill()()
	s.kubectl(`patch deployment web --patch '{"metadata": {"annotations": {"willow.dev/queue": "yes"}},
		"spec": {"template": {"spec": {"containers": [{"name": "web", "image": "%s-3"}]}}}}'`, good)
	return s.undoIsGuarded(2, good+"-2")
}

func undoAfterBypass(s *stage) string {
	s.twoVersions()
	defer s.fill()()
	s.setImage("web", good)
	s.until("the rollback has begun", func() bool { return s.get("web").Annotations["deployment.kubernetes.io/revision"] == "3" })
	s.setImage("web", good+"-3")
	s.undoIsGuarded(3, good)
	s.kubectl("annotate deployment web willow.dev/queue-")
	s.setImage("web", good+"-4")
	s.untilDone("web", good+"-4")
	s.kubectl("annotate deployment web willow.dev/queue=yes")
	s.setImage("web", good+"-5")
	seen := s.undoIsGuarded(4, good+"-4")
	// Nothing is queued now, so a plain undo is right.
	s.kubectl("rollout undo deployment/web")
	s.untilDone("web", good)
	return seen
}

func undoWithoutController(s *stage) string {
	s.twoVersions()
	s.killControllers()
	defer s.restartController()
	s.kubectl("rollout undo deployment/web")
	s.untilDone("web", good)
	s.setImage("web", good+"-3")
	s.untilHeld("web")
	s.onlyUndoTo(3, good)
	return undoGuarded
}

func rollbackWithoutSurge(s *stage) string {
	s.twoVersions(func(deployment *apps.Deployment) {
		deployment.Spec.Replicas = new(int32(1))
		deployment.Spec.Strategy.RollingUpdate = &apps.RollingUpdateDeployment{MaxSurge: new(intstr.FromInt(0)), MaxUnavailable: new(intstr.FromInt(1))}
	})
	defer s.fill()()
	s.kubectl("rollout undo deployment/web")
	s.untilDone("web", good)
	s.until("the rollback is bound", func() bool { return s.get("web").Annotations[deployments.Revision] == "3" })
	_, name, _ := strings.Cut(s.get("web").Annotations["willow.dev/turn-used-by"], "/")
	if image := s.kubectl("get replicaset %s --output 'jsonpath={..image}'", name); strings.TrimSpace(image) != good {
		s.fail("its turn names the ReplicaSet of %s", image)
	}
	return "it bypasses the queue, and its turn names the right ReplicaSet"
}

func undoOfOldSettings(s *stage) string {
	s.running("web")
	s.kubectl("annotate deployment web willow.dev/tolerate=frozen")
	s.setImage("web", good+"-2")
	s.untilDone("web", good+"-2")
	noSetHas := func(text string) func() bool {
		return func() bool { return !strings.Contains(s.kubectl("get replicasets --output yaml"), text) }
	}
	s.kubectl("annotate deployment web willow.dev/tolerate-")
	s.until("no ReplicaSet has the toleration", noSetHas("tolerate: frozen"))
	s.kubectl(`patch deployment web --type merge --patch '{"metadata": {"annotations": {"willow.dev/queue": null}},
		"spec": {"strategy": {"type": "Recreate", "rollingUpdate": null}}}'`)
	s.until("no ReplicaSet is queued", noSetHas(deployments.Queue+":"))
	s.kubectl("rollout undo deployment/web")
	if annotations := s.get("web").Annotations; annotations[deployments.Tolerate]+annotations[deployments.Queue] != "" {
		s.fail("it has old settings: %v", annotations)
	}
	return "it works, and brings back neither annotation"
}

func twoUndosWithoutController(s *stage) string {
	s.running("web")
	s.setImage("web", bad)
	s.until("its rollout has begun", func() bool {
		return s.get("web").Annotations["willow.dev/turn-used-by"] != "" && s.versions("web") == 2
	})
	s.killControllers()
	defer s.restartController()
	s.setImage("web", good+"-3")
	s.untilHeld("web")
	s.kubectl("rollout undo deployment/web --to-revision=2")
	s.until("Kubernetes has seen it", func() bool { web := s.get("web"); return web.Status.ObservedGeneration == web.Generation })
	s.kubectl("rollout undo deployment/web --to-revision=1")
	s.untilDone("web", good)
	return "both steps work"
}
