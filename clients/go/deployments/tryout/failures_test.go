package tryout

import (
	"context"
	"fmt"
	"strings"
	"time"

	apps "k8s.io/api/apps/v1"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/deployments"
)

func controllerCrashes(s *stage) string {
	s.running("web")
	s.running("next")
	s.setImage("web", slow)
	s.until("it begins", func() bool { return strings.Contains(s.images("web"), slow) })
	s.killControllers()
	s.setImage("next", good+"-2")
	s.restartController()
	s.untilDone("web", slow)
	began := time.Now()
	s.untilDone("next", good+"-2")
	return fmt.Sprintf("the next one was done %.0f s after it", time.Since(began).Seconds())
}

func deletedAfterCrash(s *stage) string {
	s.running("next")
	s.deploy("web", bad)
	s.until("it begins", func() bool { return s.images("web") != "" })
	s.until("it keeps its place", func() bool {
		items := s.items(willow.ItemStateInFlight)
		return len(items) == 1 && items[0].LeaseExpiresIn.Duration() > time.Minute
	})
	s.setImage("next", good+"-2")
	s.untilHeld("next")
	other := s.startController(s.controllers.kubeconfig, s.controllers.token)
	s.until("another replica works", func() bool { return strings.Count(other.text(), "Starting workers") >= 4 })
	s.controllers.running[0].kill()
	s.kubectl("delete deployment web")
	// The new object has the same name, and must wait for its own turn.
	s.deploy("web", slow)
	began := time.Now()
	s.untilDone("next", good+"-2")
	s.untilDone("web", slow)
	if most := s.plane.node.mostAtOnce(s.namespace); most != 1 {
		s.fail("%d at once", most)
	}
	s.restartController()
	return fmt.Sprintf("both others were done after %.0f s", time.Since(began).Seconds())
}

func fixWithoutController(s *stage) string {
	s.running("web", deadline(3))
	s.setImage("web", bad)
	// Each recheck has a new item, so its attempts do not show this.
	s.until("it has failed several times", func() bool {
		return strings.Count(s.run(`willow history query deployments 'namespace = "%s"'`, s.namespace), "failed") > 2
	})
	s.killControllers()
	s.setImage("web", good+"-2")
	s.untilHeld("web")
	s.restartController()
	began := time.Now()
	s.untilDone("web", good+"-2")
	return fmt.Sprintf("done %.0f s after the start", time.Since(began).Seconds())
}

func heldBeforeStart(s *stage) string {
	s.running("first")
	s.running("second")
	s.killControllers()
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	s.setImage("first", slow)
	s.untilHeld("first")
	s.restartController()
	s.untilWaiting(1)
	s.setImage("second", slow)
	s.untilWaiting(2)
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --none`, s.namespace)
	s.until("one of both begins", func() bool { return strings.Contains(s.images("first")+s.images("second"), slow) })
	if strings.Contains(s.images("second"), slow) {
		s.fail("it goes after newer ones")
	}
	s.untilDone("second", slow)
	return "it keeps its place"
}

func repairWithReplicas(s *stage) string {
	for range 2 {
		other := s.startController(s.controllers.kubeconfig, s.controllers.token)
		s.until("another replica works", func() bool { return strings.Count(other.text(), "Starting workers") >= 4 })
	}
	s.running("web")
	s.running("next")
	// Any replica may have the turn, and any may see the repair first, so this is tried several times.
	const rounds = 5
	for round := range rounds {
		repair, next := fmt.Sprintf("%s-%d", good, round), fmt.Sprintf("%s-next-%d", good, round)
		s.setImage("web", fmt.Sprintf("web:%d-bad", round))
		s.until("the bad version begins", func() bool { return strings.Contains(s.images("web"), "bad") })
		s.setImage("next", next)
		s.untilWaiting(1)
		s.setImage("web", repair)
		s.until("the other one begins", func() bool { return strings.Contains(s.images("next"), next) })
		if !strings.Contains(s.images("web"), repair) {
			s.fail("the other one went before it in round %d", round+1)
		}
		s.untilDone("web", repair)
		s.untilDone("next", next)
	}
	s.restartController()
	return fmt.Sprintf("it goes first, %d times of %[1]d", rounds)
}

func severalReplicas(s *stage) string {
	for range 2 {
		s.startController(s.controllers.kubeconfig, s.controllers.token)
	}
	const count = 10
	each := func(do func(name string)) {
		for i := range count {
			do(fmt.Sprintf("web-%d", i))
		}
	}
	each(func(name string) { s.deploy(name, good) })
	time.Sleep(3 * time.Second)
	s.controllers.running[0].kill()
	time.Sleep(3 * time.Second)
	s.server.Restart(s)
	time.Sleep(3 * time.Second)
	s.plane.apiServer.restart(s)
	s.plane.waitUntilReady(s)
	each(func(name string) { s.untilDone(name, good) })
	if most := s.plane.node.mostAtOnce(s.namespace); most != 1 {
		s.fail("%d at once", most)
	}
	s.restartController()
	return "one at once, and all are done"
}

// account creates a service account that may do this in Kubernetes, and returns its kubeconfig.
func (s *stage) account(name, verbs string) string {
	s.Helper()
	s.kubectl("create serviceaccount %s", name)
	s.run("kubectl create clusterrole %s --verb %s --resource deployments.apps,jobs.batch,events,events.events.k8s.io", name, verbs)
	s.run("kubectl create clusterrolebinding %s --clusterrole %[1]s --serviceaccount %s:%[1]s", name, s.namespace)
	return s.plane.kubeconfig(s, name, strings.TrimSpace(s.kubectl("create token %s", name)))
}

func otherAccount(s *stage) string {
	s.killControllers()
	s.startController(s.account("other", "get,list,watch,create,patch"), s.controllers.token)
	s.deploy("web", good)
	s.untilDone("web", good)
	s.restartController()
	return "works"
}

func missingKubernetesGrant(s *stage) string {
	s.killControllers()
	reader := s.startController(s.account("reader", "get,list,watch"), s.controllers.token)
	s.deploy("web", good)
	s.untilHeld("web")
	what := "add this rule to its ClusterRole: "
	s.until("an error has the rule", func() bool { return strings.Contains(reader.text(), what) })
	time.Sleep(aWhile)
	// The account lacks four permissions, and each has its own error.
	if lines := strings.Count(reader.text(), `"level":"error"`); lines > 4 {
		s.fail("%d errors in %s", lines, aWhile)
	}
	s.kubectl("create clusterrole patcher --verb patch --resource deployments.apps")
	s.kubectl("create clusterrolebinding patcher --clusterrole patcher --serviceaccount %s:reader", s.namespace)
	s.untilDone("web", good)
	s.restartController()
	return "an error has the rule, once, and the rollout begins when it is there"
}

func wrongToken(s *stage) string {
	s.killControllers()
	wrong := s.startController(s.controllers.kubeconfig, write(s, s.manifests(), "token", []byte("wrong")))
	s.until("an error says so", func() bool { return strings.Contains(wrong.text(), "UNAUTHENTICATED") })
	time.Sleep(5 * aWhile)
	lines := strings.Count(wrong.text(), "UNAUTHENTICATED")
	if lines > 10 {
		s.fail("%d lines in %s", lines, 5*aWhile)
	}
	s.restartController()
	return fmt.Sprintf("%d lines say so", lines)
}

func missingWillowGrant(s *stage) string {
	s.killControllers()
	token := s.run("willow access create narrow --allow worker,producer,queues.manage --queue deployments 2>/dev/null")
	narrow := s.startController(s.controllers.kubeconfig, write(s, s.manifests(), "token", []byte(token)))
	what := "willow access grant narrow --allow locks.read,locks.use"
	s.until("an error has the command", func() bool { return strings.Contains(narrow.text(), what) })
	time.Sleep(aWhile)
	if errors := strings.Count(narrow.text(), what); errors > 3 {
		s.fail("%d errors in %s", errors, aWhile)
	}
	for line := range strings.Lines(narrow.text()) {
		if command, isThere := cutCommand(line); isThere {
			s.run("%s", command)
		}
	}
	s.deploy("web", good)
	s.untilDone("web", good)
	s.restartController()
	return "an error has the command, which mends it"
}

// cutCommand returns the command of Willow that a line of the log advises.
func cutCommand(line string) (string, bool) {
	_, command, isThere := strings.Cut(line, "`willow access grant ")
	command, _, _ = strings.Cut(command, "`")
	return "willow access grant " + strings.ReplaceAll(command, `\"`, `"`), isThere
}

// applyOldPolicies applies the policies of earlier releases until the situation ends. It reports whether this Kubernetes can have them.
func (s *stage) applyOldPolicies() bool {
	s.Helper()
	if _, err := s.try("kubectl apply -f pause.yaml"); err != nil {
		if strings.Contains(err.Error(), "no matches for kind") {
			return false
		}
		s.must(err)
	}
	s.Cleanup(func() {
		if _, err := s.tryUntil(context.Background(), "kubectl delete --ignore-not-found -f pause.yaml"); err != nil {
			s.Error(err)
		}
	})
	// The API server does not follow a new policy at once.
	time.Sleep(aWhile)
	return true
}

func withOldLabel(deployment *apps.Deployment) {
	deployment.Annotations, deployment.Labels = nil, map[string]string{deployments.Label: "yes"}
}

func oldLabelOtherAccount(s *stage) string {
	if !s.applyOldPolicies() {
		return "needs Kubernetes 1.36"
	}
	s.killControllers()
	stranger := s.startController(s.account("stranger", "get,list,watch,create,patch"), s.controllers.token)
	s.deploy("web", good, withOldLabel)
	cure := "write this identity into its condition"
	s.until("an event has the cure", func() bool { return strings.Contains(s.kubectl("describe deployment web"), cure) })
	s.never("it gets one turn after the other", func() bool { return s.get("web").Generation > 5 })
	if errors := strings.Count(stranger.text(), cure); errors != 1 {
		s.fail("%d errors have the cure", errors)
	}
	s.run("sed s/%s:willow-deployments/%s:stranger/ pause.yaml | kubectl apply -f -", system, s.namespace)
	s.untilDone("web", good)
	s.restartController()
	return "an error and an event have the cure, which works"
}

func oldLabel(s *stage) string {
	if !s.applyOldPolicies() {
		return "needs Kubernetes 1.36"
	}
	isPaused := func() bool { return s.get("web").Spec.Paused }
	free := s.fill()
	s.deploy("web", good, withOldLabel)
	s.untilWaiting(1)
	if !isPaused() || s.images("web") != "" {
		s.fail("it does not wait")
	}
	free()
	s.untilDone("web", good)
	free = s.fill()
	s.setImage("web", good+"-2")
	s.untilWaiting(1)
	s.follow("## Upgrade")
	s.untilHeld("web")
	s.never("it does not wait", func() bool { return isPaused() || s.images("web") != good })
	free()
	s.untilDone("web", good+"-2")
	return "waits, also after the upgrade"
}

func uninstall(s *stage) string {
	free := s.held("web", good+"-2")
	defer free()
	s.kubectl("apply -f %s", s.jobManifest("report", "suspend: true,"))
	s.untilWaiting(2)
	s.until("both say why they wait", func() bool {
		return s.get("web").Annotations[deployments.Waiting] != "" && s.job("report").Annotations[deployments.Waiting] != ""
	})
	s.killControllers()
	s.follow("## Uninstall it")
	s.untilDone("web", good+"-2")
	s.until("the Job is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	for _, annotations := range []map[string]string{s.get("web").Annotations, s.job("report").Annotations} {
		for name := range annotations {
			if strings.HasPrefix(name, "willow.dev/") {
				s.fail("%s is left", name)
			}
		}
	}
	for _, condition := range s.get("web").Status.Conditions {
		if strings.HasPrefix(string(condition.Type), "willow.dev/") {
			s.fail("%s is left", condition.Type)
		}
	}
	s.setImage("web", good+"-3")
	s.untilDone("web", good+"-3")
	return "what has waited goes on, and later changes, too; no annotation is left"
}

func podSecurity(s *stage) string {
	s.until("the pods of the controller exist", func() bool {
		return s.run("kubectl get deployment willow-deployments --namespace %s --output jsonpath={.status.readyReplicas}", system) == "3"
	})
	return "accepts them"
}

func willowChart(s *stage) string {
	folder := s.TempDir()
	s.run("../../../../deploy/helm/certificates.sh %s/certificates %s willow", folder, s.namespace)
	helm := "helm upgrade --install willow ../../../../deploy/helm/willow --namespace " + s.namespace
	s.run("%s", helm)
	s.kubectl("rollout status deployment/willow-updates --timeout 60s")
	s.until("three nodes are ready", func() bool {
		return s.kubectl("get statefulset willow --output jsonpath={.status.readyReplicas}") == "3"
	})
	s.run("%s --set podAnnotations.version=new", helm)
	updated := func() string { return s.kubectl("get statefulset willow --output jsonpath={.status.updatedReplicas}") }
	s.never("all pods restart at once", func() bool { return updated() == "3" })
	for i := range 3 {
		// The new pod has the same name, and kubectl may wait for its end, too.
		s.kubectl("delete pod willow-%d --wait=false", i)
		s.until("the pod is new", func() bool { return updated() == fmt.Sprint(i+1) })
	}
	return "accepted; each pod gets the new version when it is deleted"
}
