package tryout

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	batch "k8s.io/api/batch/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/willow-project/willow/clients/go/deployments"
)

func deletionWhileHeld(s *stage) string {
	s.running("later")
	free := s.held("web", good+"-2")
	s.setImage("later", slow)
	s.untilHeld("later")
	s.untilWaiting(2)
	s.kubectl("delete deployment web")
	s.untilWaiting(1)
	s.deploy("web", slow)
	s.untilHeld("web")
	free()
	s.until("one of both begins", func() bool { return strings.Contains(s.images("later")+s.images("web"), slow) })
	if images := s.images("web"); images != "" {
		s.fail("the new object has the place of the old one")
	}
	s.untilDone("web", slow)
	return "it leaves the line, and a new one begins at the end"
}

func withoutAnnotation(s *stage) string {
	s.kubectl("apply -f %s", s.manifest("applied", good))
	s.untilDone("applied", good)
	defer s.held("web", good+"-2")()
	s.kubectl("apply -f %s", s.manifest("applied", good+"-2"))
	isExplained := func() bool { return s.get("applied").Annotations[deployments.Waiting] != "" }
	s.until("the object says why it waits", isExplained)
	s.kubectl("annotate deployment web willow.dev/queue-")
	s.untilDone("web", good+"-2")
	// A new manifest brings another version, too.
	text, err := os.ReadFile(s.manifest("applied", good+"-3"))
	s.must(err)
	free := strings.ReplaceAll(string(text), `willow.dev/queue: "yes"`, "")
	s.kubectl("apply -f %s", write(s, s.manifests(), "free.yaml", []byte(free)))
	s.untilDone("applied", good+"-3")
	s.until("it no longer says why it waits", func() bool { return !isExplained() })
	return "goes at once"
}

// manifest is what a GitOps tool has. It knows nothing of the annotations that others write. Without the first line, older versions of
// kubectl take it for JSON.
func (s *stage) manifest(name, image string) string {
	s.Helper()
	text := fmt.Sprintf(`---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: %[1]s, annotations: {willow.dev/queue: "yes"}}, spec: {
  paused: false, replicas: 1, selector: {matchLabels: {app: %[1]s}},
  template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: web, image: %[2]q}]}}}}`, name, image)
	return write(s, s.manifests(), name+".yaml", []byte(text))
}

func applyAgain(s *stage) string {
	apply := func(manifests ...string) {
		s.kubectl("apply -f %s", manifests[0])
		s.kubectl("apply --server-side --force-conflicts -f %s", manifests[1])
	}
	s.kubectl("apply -f %s", s.manifest("client", good))
	s.kubectl("apply --server-side -f %s", s.manifest("server", good))
	s.untilDone("client", good)
	s.untilDone("server", good)
	free := s.fill()
	manifests := []string{s.manifest("client", good+"-2"), s.manifest("server", good+"-2")}
	apply(manifests...)
	s.untilHeld("client")
	s.untilHeld("server")
	for range 5 {
		apply(manifests...)
		if images := s.images("client") + s.images("server"); images != good+good {
			s.fail("it does not wait: %s", images)
		}
		time.Sleep(500 * time.Millisecond)
	}
	free()
	for _, name := range []string{"client", "server"} {
		s.until(name+" is rolled out", func() bool {
			apply(manifests...)
			return s.images(name) == good+"-2"
		})
		s.untilDone(name, good+"-2")
		if versions := s.versions(name); versions != 2 {
			s.fail("%d versions", versions)
		}
	}
	return "waits, and then begins once"
}

func replaceWhole(s *stage) string {
	free := s.held("web", good+"-2")
	replace := func() {
		// It knows the object as it was created, and writes all of it.
		s.until("it is replaced", func() bool {
			_, err := s.try("kubectl --namespace " + s.namespace + " replace -f " + s.manifest("web", good+"-2"))
			// kubectl reads the object first. If a controller writes its status meanwhile, tools try again.
			if err != nil && !strings.Contains(err.Error(), "(Conflict)") {
				s.must(err)
			}
			return err == nil
		})
	}
	replace()
	s.never("it does not wait", func() bool { return s.images("web") != good })
	free()
	s.until("it begins", func() bool { return strings.Contains(s.images("web"), "-2") })
	replace()
	s.untilDone("web", good+"-2")
	if versions := s.versions("web"); versions != 2 {
		s.fail("%d versions", versions)
	}
	return "waits, and then begins once"
}

func recreateRefused(s *stage) string {
	s.running("web")
	_, err := s.try("kubectl --namespace " + s.namespace + ` patch deployment web --patch '{"spec": {"strategy": {"$retainKeys": ["type"], "type": "Recreate"}}}'`)
	if err == nil || !strings.Contains(err.Error(), "use RollingUpdate with maxSurge 0") {
		s.fail("it is not refused with a cure: %v", err)
	}
	return "refused at once, with a cure"
}

func deadlineRefused(s *stage) string {
	s.running("web")
	_, err := s.try("kubectl --namespace " + s.namespace + ` patch deployment web --patch '{"spec": {"progressDeadlineSeconds": 2147483647}}'`)
	if err == nil || !strings.Contains(err.Error(), "set progressDeadlineSeconds to less than 2147483647") {
		s.fail("it is not refused with a cure: %v", err)
	}
	return "refused at once, with a cure"
}

// jobManifest writes a Job. More fields of its spec end with a comma.
func (s *stage) jobManifest(name, spec string) string {
	s.Helper()
	text := fmt.Sprintf(`---
{apiVersion: batch/v1, kind: Job, metadata: {name: %[1]s, annotations: {willow.dev/queue: "yes"}}, spec: {%[2]s
  template: {metadata: {labels: {app: %[1]s}}, spec: {restartPolicy: Never, containers: [{name: web, image: %[3]q}]}}}}`, name, spec, slow)
	return write(s, s.manifests(), name+".yaml", []byte(text))
}

func (s *stage) job(name string) *batch.Job {
	s.Helper()
	job, err := s.kube.BatchV1().Jobs(s.namespace).Get(s.Context(), name, meta.GetOptions{})
	s.must(err)
	return job
}

func suspendedJob(s *stage) string {
	free := s.fill()
	s.kubectl("apply -f %s", s.jobManifest("report", "suspend: true,"))
	s.never("it does not wait", func() bool { return s.images("report") != "" })
	free()
	s.until("it is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	return "waits, and then runs"
}

func cronJob(s *stage) string {
	free := s.fill()
	text := fmt.Sprintf(`---
{apiVersion: batch/v1, kind: CronJob, metadata: {name: report}, spec: {schedule: "0 0 1 1 *", jobTemplate: {
  metadata: {annotations: {willow.dev/queue: "yes"}}, spec: {suspend: true,
  template: {metadata: {labels: {app: report}}, spec: {restartPolicy: Never, containers: [{name: web, image: %q}]}}}}}}`, good)
	s.kubectl("apply -f %s", write(s, s.manifests(), "report.yaml", []byte(text)))
	s.kubectl("create job report --from cronjob/report")
	s.never("it does not wait", func() bool { return s.images("report") != "" })
	free()
	s.until("it is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	return "waits, and then runs"
}

func otherJob(s *stage) string {
	_, err := s.try("kubectl --namespace " + s.namespace + " apply -f " + s.jobManifest("report", ""))
	if err == nil || !strings.Contains(err.Error(), "write `suspend: true` into the spec") {
		s.fail("it is not refused with a cure: %v", err)
	}
	return "refused at once, with a cure"
}

func jobAppliedAgain(s *stage) string {
	manifest := s.jobManifest("report", "suspend: true,")
	apply := "kubectl --namespace " + s.namespace + " apply -f " + manifest
	s.run("%s", apply)
	s.until("it runs", func() bool { return s.images("report") != "" })
	pod := s.kubectl("get pods --selector app=report --output name")
	_, err := s.try(apply)
	if err == nil || !strings.Contains(err.Error(), "has had its turn") {
		s.fail("it is not refused with a cure: %v", err)
	}
	s.until("it is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	if now := s.kubectl("get pods --selector app=report --output name"); now != pod {
		s.fail("it was stopped, and began anew")
	}
	s.run("%s", apply)
	defer s.fill()()
	urgent := "kubectl --namespace " + s.namespace + " apply -f " + s.jobManifest("urgent", "suspend: true,")
	s.run("%s", urgent)
	s.kubectl(`patch job urgent --type merge --patch '{"spec": {"suspend": false}}'`)
	if _, err := s.try(urgent); err == nil && s.job("urgent").Status.Succeeded == 0 {
		s.fail("a Job that was started by hand is stopped")
	}
	return "refused while it runs, and it goes on; harmless later"
}

func jobStoppedUnseen(s *stage) string {
	s.killControllers()
	s.kubectl("apply -f %s", s.jobManifest("report", "suspend: true,"))
	s.kubectl("annotate job report %s- %s=ended/turn", deployments.Queue, deployments.Turn)
	annotate := func() error {
		_, err := s.try("kubectl --namespace " + s.namespace + " annotate job report " + deployments.Queue + "=yes")
		return err
	}
	if err := annotate(); err == nil || !strings.Contains(err.Error(), "still names its last turn") {
		s.fail("it is not refused with a cure: %v", err)
	}
	s.restartController()
	s.until("the annotation is accepted", func() bool { return annotate() == nil })
	s.until("it is done", func() bool { return s.job("report").Status.Succeeded == 1 })
	return "refused with a cure, and queued afterwards"
}

func frozen(s *stage) string {
	s.running("web")
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	s.setImage("web", good+"-2")
	s.untilHeld("web")
	s.until("the object says why", func() bool {
		return strings.Contains(s.get("web").Annotations[deployments.Waiting], "frozen by the taint frozen")
	})
	s.never("it does not wait", func() bool { return s.images("web") != good })
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --none`, s.namespace)
	began := time.Now()
	s.untilDone("web", good+"-2")
	return fmt.Sprintf("waits, says why, and is done %.0f s after the end of the freeze", time.Since(began).Seconds())
}

func podLost(s *stage) string {
	free := s.held("web", good+"-2", replicas(3))
	defer free()
	lost := strings.Fields(s.kubectl("get pods --selector app=web --output name"))[0]
	s.kubectl("delete %s", lost)
	s.until("three old pods", func() bool { return s.images("web") == strings.Join([]string{good, good, good}, " ") })
	return "is replaced at once, with the old version"
}

func honestStatus(s *stage) string {
	free := s.held("web", good+"-2", replicas(2))
	defer free()
	s.kubectl("scale deployment/web --replicas 4")
	began := time.Now()
	s.until("the status counts four pods", func() bool {
		status := s.get("web").Status
		return status.Replicas == 4 && status.AvailableReplicas == 4
	})
	seen := fmt.Sprintf("right after %.0f s", time.Since(began).Seconds())
	if _, err := s.try("kubectl --namespace " + s.namespace + " rollout status deployment/web --timeout 3s"); err == nil {
		s.fail("`rollout status` says that the new version runs")
	}
	return seen
}

func helmWaits(s *stage) string {
	chart := filepath.Join(s.TempDir(), "chart")
	s.must(os.MkdirAll(filepath.Join(chart, "templates"), 0o700))
	write(s, chart, "Chart.yaml", []byte("{apiVersion: v2, name: web, version: 0.1.0}"))
	text, err := os.ReadFile(s.manifest("web", "{{ .Values.image }}"))
	s.must(err)
	write(s, filepath.Join(chart, "templates"), "web.yaml", text)
	helm := "helm upgrade --install --wait --timeout 80s --namespace " + s.namespace + " web " + chart + " --set image="
	s.run("%s", helm+good)
	free := s.fill()
	ended := make(chan error, 1)
	go func() {
		_, err := s.try(helm + good + "-2")
		ended <- err
	}()
	s.untilHeld("web")
	s.never("it does not wait", func() bool { return len(ended) > 0 })
	free()
	s.must(<-ended)
	s.untilDone("web", good+"-2")
	return "waits, and succeeds"
}

func limitAsObject(s *stage) string {
	s.run("willow access grant willow-deployments --allow limits.read,limits.manage")
	apply := func(limit int) {
		text := fmt.Sprintf(`---
{apiVersion: willow.dev/v1alpha1, kind: Limit, metadata: {name: from-git}, spec: {keys: 'namespace=%s', limit: %d}}`, s.namespace, limit)
		s.run("kubectl apply -f - < %s", write(s, s.manifests(), "limit.yaml", []byte(text)))
	}
	apply(0)
	s.run("kubectl wait --for=condition=Ready limit/from-git --timeout 80s")
	s.deploy("web", good)
	s.until("the object names the limit", func() bool { return strings.Contains(s.get("web").Annotations[deployments.Waiting], "from-git") })
	s.never("it does not wait", func() bool { return s.images("web") != "" })
	apply(1)
	s.untilDone("web", good)
	s.run("kubectl delete limit from-git")
	s.until("the rule is gone", func() bool { return !strings.Contains(s.run("willow rule list"), "from-git") })
	return "is in force, changes, and goes with its object"
}
