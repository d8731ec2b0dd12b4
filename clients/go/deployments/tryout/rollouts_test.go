package tryout

import (
	"fmt"
	"strings"
	"time"

	apps "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/willow-project/willow/clients/go/deployments"
)

func tenDeployments(s *stage) string {
	spaces := []string{s.namespace, s.space(s.namespace + "-b"), s.space(s.namespace + "-c")}
	names := func(each func(name string)) {
		for i := range 10 {
			s.namespace = spaces[i%len(spaces)]
			each(fmt.Sprintf("web-%d", i))
		}
	}
	names(func(name string) { s.deploy(name, good, replicas(2)) })
	names(func(name string) { s.untilDone(name, good) })
	names(func(name string) { s.setImage(name, good+"-2") })
	names(func(name string) { s.untilDone(name, good+"-2") })
	for _, namespace := range spaces {
		if most := s.plane.node.mostAtOnce(namespace); most != 1 {
			s.fail("%d at once in %s", most, namespace)
		}
	}
	return "one at once"
}

func quickChanges(s *stage) string {
	free := s.held("web", good+"-0")
	for i := range 6 {
		s.setImage("web", fmt.Sprintf("%s-%d", good, i+1))
	}
	time.Sleep(time.Second)
	free()
	s.untilDone("web", good+"-6")
	if versions := s.versions("web"); versions != 2 {
		s.fail("%d versions were created", versions-1)
	}
	return "only the newest"
}

func quickChangesAtOnce(s *stage) string {
	s.running("web", replicas(2))
	// What happens depends on the moment, so this is tried several times.
	for round := range 3 {
		for i := range 6 {
			s.setImage("web", fmt.Sprintf("%s-%d-%d", good, round, i+1))
		}
		s.untilDone("web", fmt.Sprintf("%s-%d-6", good, round))
	}
	return "the newest is done at the end"
}

// enoughSeconds is a deadline that good versions meet, also on a busy machine.
const enoughSeconds = 20

func deadline(seconds int32) func(*apps.Deployment) {
	return func(deployment *apps.Deployment) { deployment.Spec.ProgressDeadlineSeconds = &seconds }
}

func missedDeadline(s *stage) string {
	s.running("web", deadline(5))
	s.running("next")
	s.setImage("web", bad)
	s.until("the bad version begins", func() bool { return strings.Contains(s.images("web"), bad) })
	s.setImage("next", good+"-2")
	began := time.Now()
	s.untilDone("next", good+"-2")
	return fmt.Sprintf("the next one was done after %.0f s", time.Since(began).Seconds())
}

func deadlineWhileHeld(s *stage) string {
	free := s.held("web", good+"-2", deadline(enoughSeconds))
	time.Sleep(enoughSeconds * time.Second)
	status := make(chan error, 1)
	go func() {
		_, err := s.try("kubectl --namespace " + s.namespace + " rollout status deployment/web")
		status <- err
	}()
	s.never("it counts as failed", func() bool { return len(status) > 0 })
	free()
	s.must(<-status)
	return "the time in line does not count"
}

func repairGoesFirst(s *stage) string {
	s.running("web", deadline(enoughSeconds), replicas(2))
	s.running("next")
	// Versions that have run outside of the queue are no failed repairs.
	s.kubectl("annotate deployment web %s-", deployments.Queue)
	for version := range 4 {
		s.setImage("web", fmt.Sprintf("%s-hotfix-%d", good, version))
		s.kubectl("rollout status deployment/web")
	}
	s.kubectl(`patch deployment web --patch '{"metadata": {"annotations": {%q: "yes"}}, `+
		`"spec": {"template": {"spec": {"containers": [{"name": "web", "image": %q}]}}}}'`, deployments.Queue, bad)
	s.until("the bad version fails", func() bool {
		_, err := s.try("kubectl --namespace " + s.namespace + " rollout status deployment/web --timeout 20s")
		return err != nil && strings.Contains(err.Error(), "progress deadline")
	})
	free := s.fill()
	s.setImage("next", slow)
	s.untilHeld("next")
	s.setImage("web", good+"-2")
	s.untilHeld("web")
	status := make(chan error, 1)
	go func() {
		_, err := s.try("kubectl --namespace " + s.namespace + " rollout status deployment/web --timeout 80s")
		status <- err
	}()
	time.Sleep(2 * time.Second)
	free()
	s.untilDone("web", good+"-2")
	if strings.Contains(s.images("next"), slow) {
		s.fail("the other one went before it")
	}
	if err := <-status; err != nil {
		s.fail("it goes first, but: %v", err)
	}
	return "it goes first, and `rollout status` succeeds"
}

func rolloutStatus(s *stage) string {
	free := s.held("web", good+"-2", replicas(2))
	status := make(chan error, 1)
	go func() {
		_, err := s.try("kubectl --namespace " + s.namespace + " rollout status deployment/web")
		status <- err
	}()
	s.never("it does not wait", func() bool { return len(status) > 0 })
	free()
	s.must(<-status)
	if images := s.images("web"); images != good+"-2 "+good+"-2" {
		s.fail("it ends while these pods run: %s", images)
	}
	return "waits, and succeeds"
}

func changedBack(s *stage) string {
	defer s.held("web", good+"-2")()
	isExplained := func() bool { return s.get("web").Annotations[deployments.Waiting] != "" }
	s.until("the object says why it waits", isExplained)
	s.setImage("web", good)
	s.until("it no longer says so", func() bool { return !isExplained() })
	s.untilWaiting(0)
	return "it leaves the line, and no longer says that it waits"
}

func rolloutRestart(s *stage) string {
	free := s.held("web", good+"-2")
	s.kubectl("rollout restart deployment/web")
	s.never("it does not wait", func() bool { return s.images("web") != good })
	free()
	s.untilDone("web", good+"-2")
	return "waits, too"
}

func rolloutResume(s *stage) string {
	free := s.held("web", good+"-2")
	s.kubectl("rollout pause deployment/web")
	time.Sleep(time.Second)
	s.kubectl("rollout resume deployment/web")
	s.never("it does not wait", func() bool { return s.images("web") != good })
	free()
	s.untilDone("web", good+"-2")
	return "it keeps waiting"
}

func pauseChangeResume(s *stage) string {
	s.running("web")
	free := s.fill()
	s.kubectl("rollout pause deployment/web")
	s.setImage("web", good+"-2")
	s.kubectl("rollout resume deployment/web")
	s.untilHeld("web")
	s.never("it does not wait", func() bool { return s.images("web") != good })
	free()
	s.untilDone("web", good+"-2")
	return "waits"
}

func scaleWhileHeld(s *stage) string {
	free := s.held("web", good+"-2")
	s.kubectl("scale deployment/web --replicas 3")
	s.until("three old pods", func() bool { return s.images("web") == strings.Join([]string{good, good, good}, " ") })
	free()
	s.untilDone("web", good+"-2")
	return "at once, with the old version"
}

func zeroReplicas(s *stage) string {
	s.running("web", replicas(0))
	free := s.fill()
	defer free()
	s.setImage("web", good+"-2")
	s.until("the new version exists", func() bool { return s.versions("web") == 2 })
	s.kubectl("scale deployment/web --replicas 2")
	s.untilDone("web", good+"-2")
	return "need not wait"
}

func scaledToZeroWhileHeld(s *stage) string {
	free := s.held("web", good+"-2")
	s.untilSays("web", "limited")
	marks := func() string {
		return s.kubectl(`get replicasets --selector app=web --output 'jsonpath={..labels.willow\.dev/runs-until}'`)
	}
	s.until("the running version is marked", func() bool { return marks() != "" })
	first := marks()
	s.setImage("web", good+"-2b")
	s.until("the mark follows the queued version", func() bool { return marks() != first })
	s.setImage("web", good+"-2")
	s.until("the mark follows the queued version", func() bool { return marks() == first })
	s.kubectl("scale deployment/web --replicas 0")
	s.until("it has no pods", func() bool { return s.images("web") == "" })
	s.until("the status has no pods", func() bool { return s.get("web").Status.Replicas == 0 })
	s.until("`rollout status` waits", func() bool {
		return !strings.Contains(s.kubectl("rollout status deployment/web --watch=false"), "successfully")
	})
	s.never("it leaves the queue", func() bool { return s.versions("web") > 1 })
	s.kubectl("scale deployment/web --replicas 2")
	s.until("the old version is back", func() bool { return s.images("web") != "" })
	s.never("it leaves the queue", func() bool { return s.versions("web") > 1 })
	free()
	s.untilDone("web", good+"-2")
	return "stays queued"
}

func changedTwiceWithoutSurge(s *stage) string {
	s.running("web", replicas(2), func(deployment *apps.Deployment) {
		deployment.Spec.Strategy.RollingUpdate = &apps.RollingUpdateDeployment{MaxSurge: new(intstr.FromInt(0)), MaxUnavailable: new(intstr.FromInt(2))}
	})
	s.setImage("web", bad)
	s.until("the new version has all pods", func() bool { return s.images("web") == bad+" "+bad })
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	s.setImage("web", good+"-2")
	s.untilHeld("web")
	// Kubernetes leaves too few pods if the second change comes within milliseconds of a turn.
	set := s.kubectl("get replicasets --output 'jsonpath={.items[?(@.spec.replicas==2)].metadata.name}'")
	s.kubectl("scale replicaset %s --replicas 1", set)
	s.until("it has its size back", func() bool { return s.kubectl("get replicaset %s --output 'jsonpath={.spec.replicas}'", set) == "2" })
	s.kubectl("delete replicaset %s", set)
	s.until("its pods are gone", func() bool { return s.images("web") == "" })
	s.never("an older version takes its place", func() bool { return s.images("web") != "" })
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --none`, s.namespace)
	s.untilDone("web", good+"-2")
	return "they come back, but not those of an older version"
}

func stoppedAfterUndo(s *stage) string {
	free := s.held("web", good+"-2")
	s.untilSays("web", "limited")
	s.kubectl("rollout undo deployment/web --to-revision=1")
	s.untilDone("web", good)
	s.kubectl("scale deployment/web --replicas 0")
	s.until("it has no pods", func() bool { return s.images("web") == "" })
	s.kubectl(`patch deployment web --type json --patch '[{"op": "replace", "path": "/spec/replicas", "value": 2}, `+
		`{"op": "replace", "path": "/spec/template/spec/containers/0/image", "value": "%s-2"}]'`, good)
	s.untilHeld("web")
	s.never("the old version returns", func() bool { return s.images("web") != "" })
	free()
	s.untilDone("web", good+"-2")
	return "no pods until its turn"
}

func firstCreation(s *stage) string {
	free := s.fill()
	s.deploy("web", good, replicas(3))
	s.untilHeld("web")
	s.never("it does not wait", func() bool { return s.images("web") != "" })
	free()
	s.untilDone("web", good)
	return "no pods until its turn, then all"
}

func clusterLimit(s *stage) string {
	spaces := make([]string, 6)
	for i := range spaces {
		spaces[i] = s.space(fmt.Sprintf("%s-%d", s.namespace, i))
	}
	s.run("willow rule create per-cluster 'cluster=*' --limit 3")
	each := func(do func()) {
		for _, s.namespace = range spaces {
			do()
		}
	}
	for _, limit := range []int{3, 5} {
		// All are queued first, however long this takes.
		name := fmt.Sprintf("web-%d", limit)
		s.run("willow rule update per-cluster --limit 0")
		each(func() { s.deploy(name, slow) })
		each(func() { s.untilHeld(name) })
		s.plane.node.mostAtOnce("")
		s.run("willow rule update per-cluster --limit %d", limit)
		each(func() { s.untilDone(name, slow) })
		if most := s.plane.node.mostAtOnce(""); most != limit {
			s.fail("%d at once under a limit of %d", most, limit)
		}
	}
	s.run("willow rule delete per-cluster")
	return "3 at once, then 5"
}
