package deployments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

// Willow gives a slot to the best item of the workers that wait at that moment. Each replica and each kind has its own request, and lacks
// it for a moment after each reply. So if several slots are freed together, a later rollout can get the slot of an earlier one.
//
// Such a start returns its item as soon as the other request is back, and Willow decides again. Only Willow knows the exact order,
// which `willow item front` and shares change. So the start goes on if it keeps getting the slot.

const (
	// mostAhead is how many of the first waiting items of a bucket are looked at.
	mostAhead = 8
	// mostReturns is how often a start returns its item.
	mostReturns = 4
	// requestGap is how long a start waits for the request of an earlier rollout, whose controller may be gone.
	requestGap = 2 * time.Second
)

// errOvertakes says that an object has its turn, but Willow has to decide again.
var errOvertakes = errors.New("an earlier rollout waits for the same slot")

// checkAhead fails if a start has taken the last capacity of a limit from a waiting item that seems to be before it.
func (r *rollouts) checkAhead(ctx context.Context, start *willow.ItemInfo, read time.Time) error {
	if r.hasReturnedEnough(start) {
		return nil
	}
	full, err := r.filledBy(ctx, start)
	if err != nil {
		return err
	}
	ahead, err := r.waitingAhead(ctx, start, read, full)
	if err != nil {
		return err
	}
	for began := time.Now(); len(ahead) > 0 && time.Since(began) < requestGap && ctx.Err() == nil; wait.For(ctx.Done(), lookEvery/4) {
		var hasRequest bool
		ahead = slices.DeleteFunc(ahead, func(item willow.ID) bool {
			explanation, err := r.queue.ExplainItem(ctx, item)
			mayStart := err == nil && waitsOnlyFor(explanation, full)
			hasRequest = hasRequest || mayStart && explanation.Channel.MatchingConsumers > 0
			return !mayStart
		})
		if hasRequest {
			return r.returnItem(start)
		}
		if len(ahead) == 0 {
			break
		}
	}
	return nil
}

func returnsKey(item willow.ID) [2]string { return [...]string{string(item), "has returned"} }

func (r *rollouts) returnsOf(start *willow.ItemInfo) int {
	stored, _ := r.written.Get(returnsKey(start.ID))
	returns, _ := stored.(int)
	return returns
}

func (r *rollouts) hasReturnedEnough(start *willow.ItemInfo) bool {
	return r.returnsOf(start) >= mostReturns
}

// returnItem counts that a start lets Willow decide again.
func (r *rollouts) returnItem(start *willow.ItemInfo) error {
	r.written.Set(returnsKey(start.ID), r.returnsOf(start)+1, turnLease)
	return errOvertakes
}

// A ruleBucket is a bucket, and the rule that has it.
type ruleBucket struct {
	rule string
	keys willow.KV
}

// filledBy returns the buckets that have no capacity for another start. It leaves out those that the controller cannot read.
func (r *rollouts) filledBy(ctx context.Context, start *willow.ItemInfo) ([]ruleBucket, error) {
	explanation, err := r.explainLimits(ctx, start)
	if errors.Is(err, willow.ErrForbidden) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var full []ruleBucket
	for _, rule := range explanation.Rules {
		for _, limit := range rule.Limits {
			if rule.Mode != willow.RuleModeShadow && !limit.Allowed {
				full = append(full, ruleBucket{rule.Name, limit.Bucket})
			}
		}
	}
	return full, nil
}

// waitingAhead returns the first waiting items in these buckets that seem to be before a start.
func (r *rollouts) waitingAhead(ctx context.Context, start *willow.ItemInfo, read time.Time, buckets []ruleBucket) ([]willow.ID, error) {
	var ahead []willow.ID
	for _, bucket := range buckets {
		where := whereEqual(bucket.keys)
		maps.DeleteFunc(where, func(key string, _ willow.Tests) bool { return strings.HasPrefix(key, "_willow_") })
		order := []willow.OrderBy{{Key: "_willow_priority", Direction: willow.DirectionDesc}, {Key: "_willow_age_ms", Direction: willow.DirectionDesc}}
		page, err := r.queue.Query(ctx, &willow.Search{Where: where, OrderBy: order, Limit: mostAhead}, willow.InStates(willow.ItemStateWaiting))
		if err != nil {
			return nil, err
		}
		for _, item := range page.Items {
			if isBefore(item, start, read) && !slices.Contains(ahead, item.ID) {
				ahead = append(ahead, item.ID)
			}
		}
	}
	return ahead, nil
}

// waitsOnlyFor reports whether an item could start if these buckets had capacity, and its worker asked for it.
func waitsOnlyFor(explanation *willow.ItemExplanation, buckets []ruleBucket) bool {
	if explanation.Channel == nil || explanation.Item.State != willow.ItemStateWaiting {
		return false
	}
	isOther := func(limit willow.Blocking) bool {
		return !slices.ContainsFunc(buckets, func(bucket ruleBucket) bool {
			return bucket.rule == limit.RuleName && fmt.Sprint(bucket.keys) == fmt.Sprint(limit.Bucket)
		})
	}
	return !slices.ContainsFunc(explanation.Channel.Reasons, func(reason willow.Reason) bool {
		switch reason.Reason {
		case willow.ReasonLimited:
			return len(reason.DeniedBy) == 0 || slices.ContainsFunc(reason.DeniedBy, isOther)
		case willow.ReasonTainted:
			// A matching worker tolerates it.
			return explanation.Channel.MatchingConsumers == 0
		default:
			return reason.Reason != willow.ReasonNoConsumerMatches
		}
	})
}
