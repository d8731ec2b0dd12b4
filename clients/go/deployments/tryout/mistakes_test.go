package tryout

import (
	"strings"
	"time"

	apps "k8s.io/api/apps/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/deployments"
)

// portable is what copies and backups keep of the metadata of an object.
func portable(from meta.ObjectMeta) meta.ObjectMeta {
	return meta.ObjectMeta{Name: from.Name, Labels: from.Labels, Annotations: from.Annotations}
}

func copied(s *stage) string {
	s.running("web")
	s.kubectl("apply -f %s", s.jobManifest("report", "suspend: true,"))
	s.until("the Job is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	free := s.fill()
	web := newDeployment("copy", good)
	web.Annotations = s.get("web").Annotations
	_, err := s.kube.AppsV1().Deployments(s.namespace).Create(s.Context(), web, meta.CreateOptions{})
	s.must(err)
	job := s.job("report")
	job.ObjectMeta = meta.ObjectMeta{Name: "again", Annotations: job.Annotations}
	job.Spec.Selector, job.Spec.Template.Labels, job.Spec.Suspend = nil, map[string]string{"app": "again"}, new(true)
	_, err = s.kube.BatchV1().Jobs(s.namespace).Create(s.Context(), job, meta.CreateOptions{})
	s.must(err)
	s.untilWaiting(2)
	s.never("a copy does not wait", func() bool { return s.images("copy")+s.images("again") != "" })
	free()
	s.untilDone("copy", good)
	s.until("the copy of the Job is done", func() bool { return s.job("again").Status.Succeeded == 1 })
	return "each waits for a turn of its own"
}

func restored(s *stage) string {
	s.running("web")
	apps := s.kube.AppsV1()
	sets, err := apps.ReplicaSets(s.namespace).List(s.Context(), meta.ListOptions{LabelSelector: "app=web"})
	s.must(err)
	web, set := s.get("web"), &sets.Items[0]
	owner := set.OwnerReferences[0]
	web.ObjectMeta, set.ObjectMeta = portable(web.ObjectMeta), portable(set.ObjectMeta)
	defer s.fill()()
	// Some tools restore ReplicaSets first and without an owner. Others restore them later, and name the new owner.
	for _, hasOwner := range []bool{false, true} {
		s.kubectl("delete deployment web")
		s.until("all is gone", func() bool { return s.versions("web") == 0 && s.images("web") == "" })
		if !hasOwner {
			_, err = apps.ReplicaSets(s.namespace).Create(s.Context(), set, meta.CreateOptions{})
			s.must(err)
		}
		created, err := apps.Deployments(s.namespace).Create(s.Context(), web, meta.CreateOptions{})
		s.must(err)
		if hasOwner {
			s.untilHeld("web")
			owner.UID = created.UID
			set.OwnerReferences = []meta.OwnerReference{owner}
			_, err = apps.ReplicaSets(s.namespace).Create(s.Context(), set, meta.CreateOptions{})
			s.must(err)
		}
		s.untilDone("web", good)
		s.untilWaiting(0)
	}
	return "it runs without a turn"
}

func replicaSetsDeleted(s *stage) string {
	s.twoVersions(func(web *apps.Deployment) { web.Spec.RevisionHistoryLimit = new(int32(0)) })
	s.until("the old ReplicaSet is gone", func() bool { return s.versions("web") == 1 })
	s.until("the turn is bound", func() bool { return strings.HasPrefix(s.get("web").Annotations["willow.dev/turn-used-by"], "2/web") })
	free := s.fill()
	s.kubectl("delete replicasets --selector app=web")
	s.until("it has a new ReplicaSet", func() bool { return s.get("web").Annotations["willow.dev/turn-used-by"][0] == '1' })
	s.untilDone("web", good+"-2")
	// This version gets the number of the last turn.
	s.setImage("web", good+"-3")
	s.untilHeld("web")
	free()
	s.untilDone("web", good+"-3")
	return "the running version needs no turn"
}

func turnOfOlderController(s *stage) string {
	s.killControllers()
	s.deploy("web", good)
	s.untilHeld("web")
	s.kubectl("annotate deployment web %s=1", deployments.Revision)
	s.untilDone("web", good)
	s.restartController()
	s.until("the turn names its object", func() bool {
		web := s.get("web")
		return web.Annotations[deployments.TurnFor] == string(web.UID)
	})
	return "it counts, and gets the uid of its object"
}

func itemCancelled(s *stage) string {
	free := s.held("web", good+"-2")
	s.kubectl("apply -f %s", s.jobManifest("report", "suspend: true,"))
	s.untilWaiting(2)
	areExplained := func() bool {
		return s.get("web").Annotations[deployments.Waiting] != "" && s.job("report").Annotations[deployments.Waiting] != ""
	}
	s.until("both say why they wait", areExplained)
	for _, item := range s.items(willow.ItemStateWaiting) {
		s.run("willow item cancel deployments %s", item.ID)
	}
	s.untilWaiting(2)
	s.until("both say why they wait", areExplained)
	free()
	s.untilDone("web", good+"-2")
	s.until("the Job is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	return "they get in line again"
}

func earlierImage(s *stage) string {
	s.running("web")
	s.setImage("web", good+"-2")
	s.untilDone("web", good+"-2")
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	s.setImage("web", good)
	s.untilDone("web", good)
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --none`, s.namespace)
	return "needs no turn"
}

func queueDeleted(s *stage) string {
	free := s.held("web", good+"-2")
	s.kubectl("apply -f %s", s.jobManifest("report", "suspend: true,"))
	s.untilWaiting(2)
	// The second time, the replica that has begun the rollout is gone.
	for _, crashes := range []bool{false, true} {
		if crashes {
			s.restartController()
			for range 2 {
				other := s.startController(s.controllers.kubeconfig, s.controllers.token)
				s.until("another replica works", func() bool { return strings.Count(other.text(), "Starting workers") >= 4 })
			}
			time.Sleep(3 * aWhile)
		}
		turn := s.get("other").Annotations[deployments.Turn]
		s.run("willow queue delete deployments")
		s.until("the running rollout has a new turn", func() bool { return s.get("other").Annotations[deployments.Turn] != turn })
		s.untilWaiting(2)
		for range 5 {
			s.never("another one begins beside it", func() bool { return s.images("web") != good || s.images("report") != "" })
		}
	}
	free()
	s.untilDone("web", good+"-2")
	s.until("the Job is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	s.restartController()
	return "the running one keeps its place, and the others follow"
}

func queueDeletedUnseen(s *stage) string {
	elsewhere := *s
	elsewhere.namespace = s.space(s.namespace + "-other")
	free := s.held("web", good+"-2")
	s.kubectl("apply -f %s", s.jobManifest("report", "suspend: true,"))
	s.untilWaiting(2)
	s.killControllers()
	s.run("willow queue delete deployments")
	s.run("willow rule create %[1]s namespace=%[1]s name=other --limit 0 --per 1h", s.namespace)
	// The second start finds the item that the first one has added.
	for _, name := range []string{"first", "second"} {
		s.restartController()
		elsewhere.running(name)
		s.until("web names the rollout", func() bool { return strings.Contains(s.get("web").Annotations[deployments.Waiting], "/other, under") })
		for range 3 {
			s.never("another one begins beside it", func() bool { return s.images("web") != good || s.images("report") != "" })
		}
	}
	free()
	s.untilDone("web", good+"-2")
	s.until("the Job is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	return "its namespace waits, and another one does not"
}
