package taskstest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks"
	"github.com/willow-project/willow/clients/go/tasks/internal/local"
	"github.com/willow-project/willow/clients/go/willowtest"
)

// pollInterval is the pause before Drain looks again at jobs that it cannot bring forward.
const pollInterval = 20 * time.Millisecond

// A Server is a real server that an app uses during one test.
type Server struct {
	*willowtest.Server
	// How long Drain may take. Start sets two minutes.
	Timeout time.Duration

	app    *tasks.App
	client *willow.Client
}

// Start starts an empty server, as [willowtest.Start] does, and connects the app to it until the end of the test.
func Start(t testing.TB, app *tasks.App) *Server {
	t.Helper()
	claim(t, app)
	server := willowtest.Start(t)
	client := server.Client(t, willow.WithLogger(app.Logger()))
	previous := app.SetClient(client)
	t.Cleanup(func() { app.SetClient(previous) })
	return &Server{Server: server, Timeout: 2 * time.Minute, app: app, client: client}
}

// Drain runs the jobs of the app until none is left, including retries, merges and the jobs that these enqueue. It skips delays,
// backoffs and snoozes, but obeys limits. It declares no schedules, and returns the dead letters of the app's queues.
func (s *Server) Drain(t testing.TB) (dead []willow.ItemInfo) {
	t.Helper()
	ctx, cancel := context.WithTimeout(local.WithoutSchedules(t.Context()), s.Timeout)
	defer cancel()
	for round := 0; ; round++ {
		if err := s.app.RunUntilEmpty(ctx, nil); ctx.Err() == nil {
			check(t, err)
		}
		var left []willow.ItemInfo
		for queue, names := range s.app.Handled() {
			left = append(left, bringForward(t, s.client.Queue(queue), names)...)
		}
		if len(left) == 0 {
			break
		}
		for _, job := range left {
			// In the first round, the reason may be that of another version, and the job not yet due.
			if round > 0 && strings.HasPrefix(job.Reason, "no compatible worker") {
				t.Fatalf("the job %v waits for another version of its task (%s); enqueue it with the app's own task", job.KeyValues, job.Reason)
			}
		}
		if job := left[0]; ctx.Err() != nil {
			t.Fatalf("jobs are left after %v, such as %v (%s, %d attempts, last failure %q); "+
				"check its limits, snoozes and dependencies, or raise Timeout", s.Timeout, job.KeyValues, job.State, job.Attempts, job.Reason)
		}
		time.Sleep(pollInterval)
	}
	for _, queue := range slices.Sorted(maps.Keys(s.app.Handled())) {
		for letter, err := range s.client.Queue(queue).DeadLetters().All(t.Context(), &willow.Search{}, willow.WithData()) {
			check(t, err)
			dead = append(dead, letter)
		}
	}
	return dead
}

// bringForward makes the unfinished jobs of these tasks due now, and returns some of them.
func bringForward(t testing.TB, queue *willow.Queue, names []string) []willow.ItemInfo {
	t.Helper()
	ctx, search := t.Context(), &willow.Search{}
	for _, name := range names {
		search.Or = append(search.Or, willow.Filter{Where: map[string]willow.Tests{"task": {Eq: name}}})
	}
	info, err := queue.Get(ctx)
	check(t, err)
	if info.Counts == (willow.ItemCounts{}) {
		return nil
	}
	for _, pause := range info.Pauses {
		// The pause of a snooze has an end.
		if pause.EndsAt == "" {
			continue
		}
		if err := queue.Resume(ctx, willow.QueueActionRequest{Query: pause.Query}); !errors.Is(err, willow.ErrPauseNotFound) {
			check(t, err)
		}
	}
	_, err = queue.ChangeItems(ctx, willow.ChangeItemsRequest{Query: search, Delay: new(willow.Millis(0))})
	check(t, err)
	left, err := queue.Query(ctx, search)
	check(t, err)
	return left.Items
}
