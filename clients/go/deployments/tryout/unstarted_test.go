package tryout

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	apps "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/willow-project/willow/clients/go/deployments"
)

// rejected is the image whose ReplicaSets [stage.rejectAfterTurn] rejects.
const rejected = good + "-rejected"

// rejectAfterTurn acts like a quota, which the API server checks after the policy of the queue.
func (s *stage) rejectAfterTurn() {
	policy := write(s, s.manifests(), "reject.yaml", fmt.Appendf(nil, `# Without this line, an older kubectl takes it for JSON.
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: %[1]s}, spec: {
  matchConstraints: {resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE], resources: [replicasets]}]},
  validations: [{message: over quota, expression: "request.namespace != '%[1]s' || object.spec.template.spec.containers[0].image != '%[2]s' ||
    object.metadata.annotations[?'%[3]s'].orValue('') != object.metadata.annotations['deployment.kubernetes.io/revision']"}]}}
---
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: %[1]s},
  spec: {policyName: %[1]s, validationActions: [Deny]}}`, s.namespace, rejected, deployments.Revision))
	s.run("kubectl apply --filename %s", policy)
	// The API server shows nowhere that it has loaded a policy.
	time.Sleep(aWhile)
}

func pushedOnUnusedTurn(s *stage) string {
	s.rejectAfterTurn()
	s.running("web")
	s.setImage("web", rejected)
	s.until("web has its turn", func() bool { return s.get("web").Annotations[deployments.Revision] == "2" })
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	s.setImage("web", good+"-3")
	s.until("web is frozen", func() bool {
		return s.versions("web") > 1 || strings.Contains(s.get("web").Annotations[deployments.Waiting], "frozen")
	})
	s.never("it begins during the freeze", func() bool { return s.versions("web") > 1 })
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --none`, s.namespace)
	s.untilDone("web", good+"-3")
	return "it waits for the end of the freeze"
}

func rejectedAheadOfOthers(s *stage) string {
	s.rejectAfterTurn()
	for _, name := range []string{"first", "second", "web"} {
		s.running(name)
	}
	s.run("willow rule create %[1]s namespace=%[1]s --limit 2 --per 1h", s.namespace)
	free := s.fill()
	for _, name := range []string{"first", "second"} {
		s.setImage(name, rejected)
		s.untilHeld(name)
	}
	s.untilWaiting(2)
	s.setImage("web", good+"-2")
	s.untilWaiting(3)
	free()
	s.until("first has failed", func() bool { return s.get("first").Annotations[deployments.Revision] == "withdrawn-2" })
	s.until("second has failed", func() bool { return s.get("second").Annotations[deployments.Revision] == "withdrawn-2" })
	s.untilDone("web", good+"-2")
	return "it starts after one turn of each"
}

func exportOfEndedTurn(s *stage) string {
	s.rejectAfterTurn()
	s.running("web")
	s.setImage("web", rejected)
	var export *apps.Deployment
	s.until("web has its turn", func() bool { export = s.get("web"); return export.Annotations[deployments.Revision] == "2" })
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	defer s.run(`willow queue taint deployments --query 'namespace = "%s"' --none`, s.namespace)
	s.until("the turn is withdrawn", func() bool { return s.get("web").Annotations[deployments.Revision] == "withdrawn-2" })
	replace := func() string {
		export.APIVersion, export.Kind, export.ResourceVersion = "apps/v1", "Deployment", ""
		text, err := json.Marshal(export)
		s.must(err)
		return "replace --filename " + write(s, s.manifests(), "export.json", text)
	}
	s.refuses("remove the annotation "+deployments.Revision, replace())
	delete(export.Annotations, deployments.Revision)
	s.kubectl("%s", replace())
	s.setImage("web", good)
	return "rejected, and its fix works"
}

// withSurgePod leaves web frozen, with one replica and two pods in its only active ReplicaSet.
func (s *stage) withSurgePod() {
	s.running("web", func(deployment *apps.Deployment) {
		deployment.Spec.Replicas = new(int32(4))
		deployment.Spec.Strategy.RollingUpdate = &apps.RollingUpdateDeployment{MaxSurge: new(intstr.FromInt(1)), MaxUnavailable: new(intstr.FromInt(0))}
	})
	s.setImage("web", bad)
	s.until("it has a surge pod", func() bool { return s.get("web").Status.Replicas == 5 })
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	s.setImage("web", good+"-3")
	s.untilHeld("web")
	s.kubectl("scale deployment web --replicas 1")
	s.until("only two old pods are left", func() bool { return s.get("web").Status.Replicas == 2 })
}

func scaledTwiceAfterInterruption(s *stage) string {
	s.withSurgePod()
	s.kubectl("scale deployment web --replicas 2")
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --none`, s.namespace)
	s.untilDone("web", good+"-3")
	return "it starts at its turn"
}

func scaledWithBypass(s *stage) string {
	s.withSurgePod()
	s.kubectl(`patch deployment web --patch '{"metadata": {"annotations": {"willow.dev/queue": null}}, "spec": {"replicas": 2}}'`)
	s.untilDone("web", good+"-3")
	return "it starts at once"
}

func undoAfterFailedStart(s *stage) string {
	s.rejectAfterTurn()
	s.twoVersions()
	s.setImage("web", rejected)
	s.until("its turn is withdrawn", func() bool { return s.get("web").Annotations[deployments.Revision] == "withdrawn-3" })
	s.kubectl("replace --filename %s", s.manifest("web", rejected))
	s.onlyUndoTo(2, good+"-2")
	return undoGuarded
}
