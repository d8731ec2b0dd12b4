package deployments

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// estimator is a server with 200 waiting items of the Deployment web.
type estimator struct {
	// minutes is the estimate for all items: earliest, likely and latest.
	minutes [3]float64
	// isOld makes it a server that cannot estimate.
	isOld bool
	asked int
}

func (e *estimator) ServeHTTP(answer http.ResponseWriter, request *http.Request) {
	var items []any
	switch {
	case strings.HasSuffix(request.URL.Path, "/items/when"):
		e.asked++
		if e.isOld {
			answer.Header().Set("Content-Type", "application/problem+json")
			answer.WriteHeader(http.StatusMethodNotAllowed)
			_, _ = answer.Write([]byte(`{"code": "METHOD_NOT_ALLOWED", "status": 405, "retryable": false}`))
			return
		}
		var asked willow.ItemStartsRequest
		_ = json.NewDecoder(request.Body).Decode(&asked)
		for _, item := range asked.Items {
			ms := func(at int) int { return int(e.minutes[at] * 60_000) }
			estimate := map[string]int{"earliest_in_ms": ms(0), "likely_in_ms": ms(1), "latest_in_ms": ms(2)}
			items = append(items, map[string]any{"item": item, "estimate": estimate})
		}
	case strings.HasSuffix(request.URL.Path, "/items/query"):
		for i := range mostReported {
			items = append(items, map[string]any{"id": fmt.Sprint(i), "key_values": map[string]string{"namespace": "shop", "name": "web"}})
		}
	}
	_ = json.NewEncoder(answer).Encode(map[string]any{"items": items, "ahead": map[string]int{"in_queue": 2}})
}

func (e *estimator) queue(t *testing.T) *willow.Queue {
	server := httptest.NewServer(e)
	t.Cleanup(server.Close)
	servers, err := willow.New(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	return servers.Queue("deployments")
}

func TestAnObjectKeepsItsTimeWhileThisIsAboutRight(t *testing.T) {
	server := &estimator{}
	queue, begin := server.queue(t), time.Date(2026, 12, 22, 11, 35, 0, 0, time.FixedZone("CET", 3600))
	var starts starts
	for _, step := range []struct {
		after   time.Duration
		minutes [3]float64
		reason  string
		want    string
	}{
		{0, [3]float64{3.5, 7, 19.5}, "2 before it", "about 10:42 UTC (10:38 to 10:55)"},
		// It is too early for another time.
		{30 * time.Second, [3]float64{10, 20, 30}, "2 before it", "about 10:42 UTC (10:38 to 10:55)"},
		{2 * time.Minute, [3]float64{1, 5.8, 22}, "2 before it", "about 10:42 UTC (10:38 to 10:55)"},
		{3 * time.Minute, [3]float64{8, 12, 22}, "2 before it", "about 10:50 UTC (10:46 to 11:00)"},
		// The annotation changes anyway.
		{190 * time.Second, [3]float64{8, 13, 900}, "1 before it", "about 10:51 UTC (10:46 to Dec 23 01:39)"},
	} {
		server.minutes = step.minutes
		starts.ask(t.Context(), queue, []willow.ItemInfo{{ID: "a"}}, begin.Add(step.after))
		if line := starts.line("a", step.reason, begin.Add(step.after)); line != step.reason+"; begins "+step.want {
			t.Errorf("after %v: %s", step.after, line)
		}
	}
	if starts.ask(t.Context(), queue, nil, begin); len(starts.said) > 0 {
		t.Error("it remembers an item that waits no longer")
	}
}

func TestAReportAsksOnceForAllObjectsAndWorksWithAnOldServer(t *testing.T) {
	for isOld, want := range map[bool]struct {
		asked   int
		hasTime bool
	}{false: {2, true}, true: {1, false}} {
		server, object := &estimator{minutes: [3]float64{3, 7, 20}, isOld: isOld}, refused("2")
		r := &reporter{rollouts: newRollouts(t, object)}
		r.queue, r.live = server.queue(t), r.objects
		var versions []string
		for range 2 {
			if err := r.report(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := r.objects.Get(t.Context(), client.ObjectKeyFromObject(object), object); err != nil {
				t.Fatal(err)
			}
			versions = append(versions, object.GetAnnotations()[Waiting])
			server.minutes[1] += 0.8
		}
		hasTime := strings.HasPrefix(versions[0], "2 before it; begins about ")
		if server.asked != want.asked || hasTime != want.hasTime || versions[0] != versions[1] || !hasTime && versions[0] != "2 before it" {
			t.Errorf("old: %v, asked %d times: %q", isOld, server.asked, versions)
		}
	}
}
