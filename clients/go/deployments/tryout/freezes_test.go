package tryout

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/willow-project/willow/clients/go/deployments"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// untilSays waits until the reason why a Deployment waits has this text, and returns the reason.
func (s *stage) untilSays(name, text string) (reason string) {
	s.Helper()
	s.until(name+" says "+text, func() bool {
		reason = s.get(name).Annotations[deployments.Waiting]
		return strings.Contains(reason, text)
	})
	return reason
}

// refuses runs a command of kubectl that must fail with this text.
func (s *stage) refuses(text, command string) {
	s.Helper()
	if output, err := s.try("kubectl --namespace " + s.namespace + " " + command); err == nil || !strings.Contains(output, text) {
		s.fail("it is not refused with %q: %s: %s", text, command, output)
	}
}

func tolerated(s *stage) string {
	s.running("next")
	free := s.held("web", good+"-2")
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	s.setImage("next", good+"-2")
	s.untilSays("web", "frozen by the taint frozen")
	s.kubectl("annotate deployment web %s=frozen", deployments.Tolerate)
	s.until("only the limit holds it back", func() bool {
		reason := s.get("web").Annotations[deployments.Waiting]
		return strings.Contains(reason, "limited") && !strings.Contains(reason, "frozen")
	})
	s.never("it ignores the limit", func() bool { return s.images("web") != good })
	free()
	s.untilDone("web", good+"-2")
	s.never("the other one begins, too", func() bool { return s.images("next") != good })
	return "it waits for the limit, but not for the freeze"
}

func tolerationsRefused(s *stage) string {
	s.running("web")
	for _, wrong := range []string{"frozen,", "=night", "a,b,c,d,e,f,g,h,i"} {
		s.refuses("KEY or KEY=VALUE", fmt.Sprintf("annotate deployment web '%s=%s'", deployments.Tolerate, wrong))
	}
	s.kubectl("annotate deployment web '%s=frozen, window=night'", deployments.Tolerate)
	return "refused at once, with a cure"
}

func otherKinds(s *stage) string {
	const spec = `{selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}},
  spec: {nodeSelector: {disk: none}, containers: [{name: db, image: db}]}}}`
	for _, kind := range []string{"StatefulSet", "DaemonSet"} {
		manifest := "---\n{apiVersion: apps/v1, kind: " + kind + ", metadata: {name: db, annotations: {%s}}, spec: " + spec + "}"
		queued := write(s, s.plane.folder, "queued.yaml", fmt.Appendf(nil, manifest, deployments.Queue+`: "yes"`))
		s.refuses("this "+kind+" would ignore limits and freezes; remove the annotation", "create -f "+queued)
		s.kubectl("create -f %s", write(s, s.plane.folder, "plain.yaml", fmt.Appendf(nil, manifest, "")))
		s.refuses("remove the annotation", "annotate "+kind+" db "+deployments.Queue+"=yes")
	}
	s.kubectl("create cronjob report --image db --schedule @yearly")
	s.refuses("to its jobTemplate", "annotate cronjob report "+deployments.Queue+"=yes")
	return "refused at once, with a cure"
}

func labelByMistake(s *stage) string {
	s.kubectl("create deployment web --image %s", good)
	warns := func(command string) bool { return strings.Contains(s.kubectl("%s", command), "must be an annotation") }
	if !warns("label deployment web "+deployments.Label+"=yes") || !warns("set image deployment/web web="+good+"-2") {
		s.fail("there is no warning")
	}
	if warns("scale deployment web --replicas 2") {
		s.fail("scaling causes a warning")
	}
	return "a warning"
}

func willowDown(s *stage) string {
	s.running("web")
	s.server.Kill()
	s.setImage("web", good+"-2")
	s.untilSays("web", "Willow is unavailable")
	s.until("an event says so", func() bool { return strings.Contains(s.kubectl("get events"), "WillowUnavailable") })
	s.server.Restart(s)
	s.untilDone("web", good+"-2")
	return "an annotation and an event say so, and the rollout begins afterwards"
}

func willowRestored(s *stage) string {
	s.running("web")
	backup := filepath.Join(s.TempDir(), "backup")
	s.run("willow cluster backup --file %s", backup)
	s.run(`willow queue taint deployments --query 'namespace = "%s"' --with frozen`, s.namespace)
	s.setImage("web", good+"-2")
	s.untilSays("web", "frozen by the taint frozen")
	s.killControllers()
	s.server.Kill()
	*s.server = *willowtest.Start(s.controllers.owner, "--listen", strings.TrimPrefix(s.server.URL, "http://"), "--restore", backup)
	s.restartController()
	_, cure, _ := strings.Cut(s.untilSays("web", "Willow was restored as of"), "then run: ")
	s.never("it begins", func() bool { return s.images("web") != good })
	s.run("%s", cure)
	s.untilDone("web", good+"-2")
	return "it stays frozen, and names the command that releases it"
}
