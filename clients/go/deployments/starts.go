package deployments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	// estimateTimeout is how long a report waits for estimates. It says the reasons without them.
	estimateTimeout = 5 * time.Second
	// estimatePause is the time until a server is asked again that cannot estimate, or does not allow it.
	estimatePause = 5 * time.Minute
	// saidAtLeast is how long an object keeps its time, unless its reason changes.
	saidAtLeast = time.Minute
)

// starts adds to the reason why an object waits when it will begin. Estimates differ a little each time, and each change of an
// annotation wakes every watcher of the object. So an object keeps its time as long as this is about right.
type starts struct {
	// estimates are those of the last report, by item.
	estimates map[willow.ID]start
	// said is what the objects were told.
	said        map[willow.ID]said
	pausedUntil time.Time
}

// start is when a rollout begins. It is zero if this is unknown.
type start struct{ earliest, likely, latest time.Time }

type said struct {
	reason string
	start  start
	at     time.Time
}

// ask gets the estimates for all items of a report with one call.
func (s *starts) ask(ctx context.Context, queue *willow.Queue, items []willow.ItemInfo, now time.Time) {
	var request willow.ItemStartsRequest
	s.estimates = map[willow.ID]start{}
	for _, item := range items {
		request.Items = append(request.Items, item.ID)
		s.estimates[item.ID] = start{}
	}
	maps.DeleteFunc(s.said, func(item willow.ID, _ said) bool { _, waits := s.estimates[item]; return !waits })
	if len(items) == 0 || now.Before(s.pausedUntil) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, estimateTimeout)
	defer cancel()
	reply, err := queue.WhenBatch(ctx, request)
	if err != nil {
		if errors.Is(err, willow.ErrRouteNotFound) || errors.Is(err, willow.ErrMethodNotAllowed) || errors.Is(err, willow.ErrForbidden) {
			s.pausedUntil = now.Add(estimatePause)
		}
		log.FromContext(ctx).V(1).Info("cannot say when objects begin: " + err.Error())
		return
	}
	for _, one := range reply.Items {
		if estimate := one.Estimate; estimate != nil {
			s.estimates[one.Item] = start{
				earliest: now.Add(estimate.EarliestIn.Duration()), likely: now.Add(estimate.LikelyIn.Duration()), latest: now.Add(estimate.LatestIn.Duration()),
			}
		}
	}
}

// line returns the annotation of an item that waits for this reason.
func (s *starts) line(item willow.ID, reason string, now time.Time) string {
	told, isTold := s.said[item]
	estimate := s.estimates[item]
	if !isTold || told.reason != reason || (now.Sub(told.at) >= saidAtLeast && !told.start.isAbout(estimate, now)) {
		told = said{reason: reason, start: estimate, at: now}
		if s.said == nil {
			s.said = map[willow.ID]said{}
		}
		s.said[item] = told
	}
	if told.start.likely.IsZero() {
		return reason
	}
	return reason + "; begins " + told.start.text(told.at)
}

// isAbout reports whether a start that was said is still good enough: its range is not over, and it is off by no more than a
// minute, or a fifth of the wait.
func (s start) isAbout(newer start, now time.Time) bool {
	if s.likely.IsZero() || newer.likely.IsZero() {
		return s.likely.IsZero() == newer.likely.IsZero()
	}
	return s.latest.After(now) && s.likely.Sub(newer.likely).Abs() <= max(time.Minute, newer.likely.Sub(now)/5)
}

// text is like "about 10:42 UTC (10:38 to 10:55)". Times on another day have their date.
func (s start) text(now time.Time) string {
	clock := func(at time.Time) string {
		if at.UTC().Format(time.DateOnly) != now.UTC().Format(time.DateOnly) {
			return at.UTC().Format("Jan 2 15:04")
		}
		return at.UTC().Format("15:04")
	}
	return fmt.Sprintf("about %s UTC (%s to %s)", clock(s.likely.Round(time.Minute)), clock(s.earliest), clock(s.latest.Add(time.Minute-1)))
}
