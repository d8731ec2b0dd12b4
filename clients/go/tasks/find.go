package tasks

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// FindOptions select jobs. All are optional.
type FindOptions struct {
	// Key values that the jobs have, such as their tenant.
	Keys willow.KV
	// The jobs are in one of these states.
	States []willow.JobState
	// The earliest and the latest enqueue.
	Since, Until time.Time
}

// Find returns the unfinished and finished jobs of the task, newest first. It ends after an error. options can be nil.
// If none in its queue match, it returns those in queues that the task has left.
func (t *Task[In, Out]) Find(ctx context.Context, options *FindOptions) iter.Seq2[willow.JobInfo, error] {
	return func(yield func(willow.JobInfo, error) bool) {
		search, err := orZero(options).search(t.names())
		var client *willow.Client
		if err == nil {
			client, err = t.app.Client()
		}
		if err != nil {
			yield(willow.JobInfo{}, t.wrap(err))
			return
		}
		var missing error
		hasFound := false
		for job, err := range client.Queue(t.queue).Jobs().All(ctx, search) {
			if !hasFound && isMissing(err) {
				missing = err
			} else if hasFound = true; !yield(job, err) {
				return
			}
		}
		if hasFound {
			return
		}
		queues, err := t.otherQueues(ctx, client)
		for _, queue := range queues {
			for job, err := range client.Queue(queue).Jobs().All(ctx, search) {
				if isMissing(err) || isForbidden(err) {
					break
				} else if missing = nil; !yield(job, err) || err != nil {
					return
				}
			}
		}
		if err = cmp.Or(err, missing); err != nil {
			yield(willow.JobInfo{}, err)
		}
	}
}

func (o FindOptions) search(names []string) (*willow.Search, error) {
	where := map[string]willow.Tests{}
	for key, value := range o.Keys {
		// Without the condition, the caller would get the jobs of all tenants.
		if value == nil {
			return nil, fmt.Errorf("the key %q is nil; give a value, or leave it out", key)
		}
		where[key] = willow.Tests{Eq: value}
	}
	where[taskKey] = oneOf(names)
	if len(o.States) > 0 {
		where["_willow_state"] = oneOf(o.States)
	}
	if !o.Since.IsZero() || !o.Until.IsZero() {
		where["_willow_age_ms"] = willow.Tests{Lte: ageOf(o.Since), Gte: ageOf(o.Until)}
	}
	return &willow.Search{Where: where}, nil
}

func oneOf[Text ~string](values []Text) (tests willow.Tests) {
	for _, value := range values {
		tests.In = append(tests.In, string(value))
	}
	return tests
}

// ageOf returns the milliseconds since a time, or nil for the zero time.
func ageOf(moment time.Time) any {
	if moment.IsZero() {
		return nil
	}
	return time.Since(moment).Milliseconds()
}
