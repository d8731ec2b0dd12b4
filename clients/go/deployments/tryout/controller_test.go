package tryout

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A controllerSet has all controllers of a stage.
type controllerSet struct {
	// owner is the test at whose end they stop.
	owner testing.TB
	// kubeconfig and token are the proofs of who the controller is, for Kubernetes and for Willow.
	kubeconfig, token string
	running           []*program
	started           int
	// metrics is where the newest one has its metrics.
	metrics string
}

// install does what the page says, and starts a controller outside of its pods, which do not really run.
func (s *stage) install() {
	s.Helper()
	s.run("kubectl create namespace %s", system)
	s.run("kubectl label namespace %s pod-security.kubernetes.io/enforce=restricted", system)
	s.follow("## Install it")
	s.run("willow rule create per-namespace 'cluster=*' 'namespace=*' --limit 1")
	token, err := s.kube.CoreV1().Secrets(system).Get(s.Context(), "willow-deployments", meta.GetOptions{})
	s.must(err)
	account := strings.TrimSpace(s.run("kubectl create token willow-deployments --namespace %s --duration 24h", system))
	s.controllers = &controllerSet{
		owner: s.T, kubeconfig: s.plane.kubeconfig(s, "controller", account), token: write(s, s.plane.folder, "token", token.Data["token"]),
	}
	s.startController(s.controllers.kubeconfig, s.controllers.token)
}

// follow does what a section of the page says. Willow runs outside of Kubernetes.
func (s *stage) follow(section string) {
	s.Helper()
	text, err := os.ReadFile("../../../../docs/kubernetes/rollouts.md")
	s.must(err)
	_, rest, _ := strings.Cut(string(text), "\n"+section+"\n")
	rest, _, _ = strings.Cut(rest, "\n## ")
	blocks := regexp.MustCompile("(?s)\n```sh\n(.*?)\n```").FindAllStringSubmatch(rest, -1)
	if len(blocks) == 0 {
		s.fail("the page has no commands under %q", section)
	}
	root, err := filepath.Abs("../../../..")
	s.must(err)
	folder := s.TempDir()
	s.must(os.Symlink(filepath.Join(root, "deploy"), filepath.Join(folder, "deploy")))
	for _, block := range blocks {
		s.run("cd "+folder+"\n%s", regexp.MustCompile(`kubectl exec .* -- willow `).ReplaceAllString(block[1], "willow "))
	}
}

// startController starts one more controller.
func (s *stage) startController(kubeconfig, token string) *program {
	s.Helper()
	set := s.controllers
	set.started++
	set.metrics = freeAddress(s)
	log := filepath.Join(s.plane.folder, "controller-"+strconv.Itoa(set.started)+".log")
	running := start(set.owner, log, []string{"KUBECONFIG=" + kubeconfig}, os.Getenv("WILLOW_DEPLOYMENTS"),
		"--willow="+s.server.URL, "--willow-token-file="+token, "--cluster=main", "--probes=127.0.0.1:0", "--metrics="+set.metrics)
	set.running = append(set.running, running)
	return running
}

// restartController kills all controllers as a crash does, and starts one.
func (s *stage) restartController() *program {
	s.Helper()
	s.killControllers()
	return s.startController(s.controllers.kubeconfig, s.controllers.token)
}

func (s *stage) killControllers() {
	for _, running := range s.controllers.running {
		running.kill()
	}
	s.controllers.running = nil
}
