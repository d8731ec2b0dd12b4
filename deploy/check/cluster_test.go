package check

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"crypto/tls"
	"io"
)

// The pods get only what the chart gives them. Some things can only be seen with real nodes: whether they find each other,
// whether exactly one of them creates the cluster, and whether each certificate is accepted.
func TestNodesOfTheChart(t *testing.T) {
	r := start(t)
	pods := []string{"willow-0", "willow-1", "willow-2"}
	for _, pod := range pods {
		r.run(pod)
	}
	r.waitFor("willow-0", 3, 1, 2, 3)
	if _, err := r.exec("willow-0", "lock", "acquire", "deploy=web", "--ttl", "1h"); err != nil {
		t.Fatal(err)
	}
	t.Run("alerts and dashboard use only metrics that exist", func(t *testing.T) { metricsExist(t, r) })
	t.Run("a push worker of the chart delivers", func(t *testing.T) { pushWorkerDelivers(t, r) })

	if status, err := r.exec("willow-0", "cluster", "status", "--output", "json"); err != nil ||
		!strings.Contains(status, `"north"`) || !strings.Contains(status, `"south"`) || !strings.Contains(status, `"west"`) {
		t.Errorf("the nodes do not have their zones: %s%v", status, err)
	}

	// An update with new settings, in the order of Kubernetes. Each node must be ready before the next one stops.
	r.apply("{certificates: {from: cert-manager}, settings: {max_connections: 5000}, zones: {leader: south}, rebuildAfter: 1h, electionTimeout: 2s}")
	for _, pod := range []string{"willow-2", "willow-1", "willow-0"} {
		r.stop(pod, syscall.SIGTERM)
		r.run(pod)
		r.waitFor(pod, 3, 1, 2, 3)
	}

	// The machine of the first node is lost, with its disk. Its successor must join the others, and not create a cluster.
	r.stop("willow-0", syscall.SIGKILL)
	r.waitFor("willow-1", 2, 1, 2, 3)
	r.must(os.RemoveAll(filepath.Join(r.dir, "willow-0", "data")))
	r.run("willow-0")
	// Its zone has a voter already, so it is a learner until the lost node is removed.
	r.waitFor("willow-0", 3, 1, 2, 3)
	r.removeLost()
	if held, err := r.exec("willow-0", "lock", "get", "deploy=web"); err != nil || !strings.Contains(held, "web") {
		t.Errorf("the lock is lost: %s%v", held, err)
	}
}

// send makes a request to a node as the administrator, and returns the body of its response.
func send(r *release, method, path, body string) string {
	request, err := http.NewRequest(method, "https://"+r.addresses[1]+path, strings.NewReader(body))
	r.must(err)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Authorization", "Bearer "+string(r.secrets["willow-admin"]["token"]))
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	answer, err := client.Do(request)
	r.must(err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	r.must(err)
	if answer.StatusCode != http.StatusOK {
		r.t.Fatalf("%s %s: %s: %s", method, path, answer.Status, text)
	}
	return string(text)
}

// scrape returns the names of the metrics that a node tells Prometheus.
func scrape(r *release) map[string]bool {
	exists := map[string]bool{}
	for _, name := range regexp.MustCompile(`(?m)^[a-z_]+`).FindAllString(send(r, http.MethodGet, "/metrics", ""), -1) {
		exists[name] = true
	}
	return exists
}

// metricsExist looks for each metric in a scrape. Those of queues and attempts exist only after a job has run, those of workers
// while one is registered, those of adaptive limits while there is such a rule, and those of tokens if one expires.
func metricsExist(t *testing.T, r *release) {
	for _, command := range []string{"access create shop --allow worker", "rule create partner host=example --limit 10 --adaptive",
		"queue create builds", "item enqueue builds task=compile", "item work builds --until-empty -- /bin/true"} {
		_, err := r.exec("willow-1", strings.Fields(command)...)
		r.must(err)
	}
	send(r, http.MethodPut, "/v1/workers/0b7e6f0a-4c1d-4e8a-9f3b-2d5c7a1e9b40", `{"name": "builder", "slots": 1, "lease_ms": 600000,
		"tasks": [{"queue": "builds", "task": "compile"}], "declaration": {"tasks": [{"queue": "builds", "name": "compile"}]}}`)
	// A scrape reads the node's own replica, which may lag.
	exists := scrape(r)
	isComplete := func() bool {
		return exists["willow_attempts_total"] && exists["willow_queue_unserved_jobs"] && exists["willow_adaptive_ceiling"]
	}
	for began := time.Now(); !isComplete() && time.Since(began) < patience; exists = scrape(r) {
		time.Sleep(100 * time.Millisecond)
	}
	used := 0
	for _, expression := range expressions(t) {
		for _, name := range regexp.MustCompile(`\b(willow|process)_[a-z_]+`).FindAllString(expression, -1) {
			used++
			if !exists[name] {
				t.Errorf("no node has the metric %s, which is used in %s", name, expression)
			}
		}
	}
	if used < 30 || !exists["willow_node_ready"] {
		t.Errorf("only %d uses of metrics were found, and these metrics exist: %v", used, exists)
	}
}

// expressions returns everything that Prometheus is asked, by alerts and by the dashboard.
func expressions(t *testing.T) []string {
	t.Helper()
	var found []string
	for _, group := range values(t, read(t, "../prometheus/willow.rules.yaml"))["groups"].([]any) {
		for _, rule := range group.(map[string]any)["rules"].([]any) {
			found = append(found, rule.(map[string]any)["expr"].(string))
		}
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(read(t, "../grafana/willow.json")), &dashboard); err != nil {
		t.Fatal(err)
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			found = append(found, target.Expr)
		}
	}
	return found
}
