package tasks

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// idempotencyTime is how long the server certainly remembers an idempotency key.
const idempotencyTime = 5 * time.Minute

// MapOptions are the settings of a map. All are optional.
type MapOptions struct {
	// With the same id and inputs, a repeat adds nothing twice, and completes a map that was interrupted. The default is random.
	ID string
	// If a member fails for good, the map and its merge fail. This also cancels the other members, which otherwise still run.
	CancelOnFailure bool
	// How long the members' results are kept after the end. The default is a day.
	Keep time.Duration
}

// A Group refers to the jobs of a map.
type Group[Out any] struct {
	// The id of the map.
	ID string
	// Has the counts, and cancels or retries all members. Nil if the jobs were intercepted: see [ErrNotSent].
	Items *willow.ItemGroupHandle

	task *definition
}

// Map adds a job for each input, as one item group. It sends nothing if an input is invalid. options can be nil.
func (t *Task[In, Out]) Map(ctx context.Context, inputs []In, options *MapOptions) (*Group[Out], error) {
	members, err := t.newJobs(inputs, nil)
	if err != nil {
		return nil, t.wrap(err)
	}
	fanOut := t.newFanOut(options)
	client, err := fanOut.submit(ctx, members)
	if err != nil {
		return nil, t.wrap(err)
	}
	group := &Group[Out]{ID: fanOut.ID, task: t.definition}
	if client != nil {
		group.Items = client.ItemGroup(fanOut.keyValues)
	}
	return group, nil
}

// MapThen is [Task.Map] followed by a job of merge, whose input is the outputs in the order of the inputs. The merge takes its
// key values from the first input. This is a function, because methods cannot have type parameters.
func MapThen[In, Part, Out any](
	ctx context.Context, task *Task[In, Part], inputs []In, merge *Task[[]Part, Out], options *MapOptions,
) (*Handle[Out], error) {
	members, err := task.newJobs(inputs, nil)
	if err != nil {
		return nil, task.wrap(err)
	}
	fanOut := task.newFanOut(options)
	if fanOut.merge, err = merge.newMerge(members, fanOut.keyValues); err != nil {
		return nil, merge.wrap(err)
	}
	client, err := fanOut.submit(ctx, members)
	if err != nil {
		return nil, task.wrap(err)
	}
	handle := merge.handleOf(client, fanOut.merge)
	handle.merged = []willow.KV{fanOut.keyValues}
	return handle, nil
}

func (t *Task[In, Out]) newMerge(members []*NewJob, group willow.KV) (job *NewJob, err error) {
	var first json.RawMessage
	switch {
	case len(t.meteredUnits) > 0:
		return nil, errors.New("a merge cannot have a Cost function, because its input is not known yet; remove it")
	case len(members) > 0:
		first = members[0].Request.Data.(json.RawMessage)
	case len(t.keys) > 0:
		return nil, fmt.Errorf("%w: a merge takes its keys from the first input, so pass at least one", ErrInvalidInput)
	}
	job = &NewJob{Task: t.name, Queue: t.queue, Request: t.template}
	job.Request.Data, job.Request.After = json.RawMessage(null), []willow.Earlier{{Group: group}}
	if job.Request.KeyValues, err = t.keyValues(first); err == nil {
		job.Request.Costs, err = t.costs(*new(In))
	}
	return job, err
}

// A fanOut enqueues a map: the group, its members, the merge, and last the seal. A sealed group is therefore complete.
type fanOut struct {
	MapOptions
	app       *App
	keyValues willow.KV
	// Nil if there is none.
	merge *NewJob
}

func (d *definition) newFanOut(options *MapOptions) *fanOut {
	settings := orZero(options)
	settings.ID = cmp.Or(settings.ID, rand.Text())
	return &fanOut{MapOptions: settings, app: d.app, keyValues: willow.KV{taskKey: d.name, mapKey: settings.ID}}
}

func (f *fanOut) submit(ctx context.Context, jobs []*NewJob) (*willow.Client, error) {
	if err := checkDuration("Keep", f.Keep); err != nil {
		return nil, err
	}
	for i, job := range jobs {
		job.Request.Group, job.Request.GroupIndex = f.keyValues, new(uint32(i))
	}
	if f.merge != nil {
		jobs = append(jobs, f.merge)
	}
	client, err := f.app.submit(ctx, jobs, f.send)
	if err != nil {
		return nil, fmt.Errorf("the map with the ID %q: %w", f.ID, err)
	}
	return client, nil
}

func (f *fanOut) send(ctx context.Context, client *willow.Client, jobs []*NewJob) error {
	request := willow.CreateItemGroupRequest{Keep: willow.MillisOf(f.Keep)}
	if f.CancelOnFailure {
		request.OnFailure = willow.OnFailureCancel
	}
	created, err := client.ItemGroup(f.keyValues).Create(ctx, request)
	if err != nil {
		return err
	}
	if err = f.fill(ctx, client, created, jobs); err != nil && !created.Sealed {
		return fmt.Errorf("%w; the jobs that were added still run, so pass this ID in MapOptions to add only the rest", err)
	}
	return err
}

func (f *fanOut) fill(ctx context.Context, client *willow.Client, created *willow.ItemGroup, jobs []*NewJob) error {
	members := slices.DeleteFunc(slices.Clone(jobs), func(job *NewJob) bool { return job == f.merge })
	if err := f.app.send(ctx, client, members); err != nil {
		return err
	}
	if len(members) < len(jobs) {
		// A deleted group with the same key values had the same id, but other members.
		id := created.ID
		if len(members) > 0 {
			id = members[0].ID
		}
		f.merge.Request.IdempotencyKey = "map:" + string(id)
		if err := f.sendMerge(ctx, client, created); err != nil {
			return err
		}
	}
	_, err := client.ItemGroup(f.keyValues).Seal(ctx, willow.SealItemGroupRequest{Total: new(uint32(len(members)))})
	return err
}

// sendMerge adds the merge once. Its idempotency key needs no permission to read, but expires, so a late repeat looks for it.
func (f *fanOut) sendMerge(ctx context.Context, client *willow.Client, group *willow.ItemGroup) (err error) {
	isLate := group.Age.Duration() >= idempotencyTime
	if isLate {
		if f.merge.ID, err = f.findMerge(ctx, client); err != nil || f.merge.ID != "" {
			f.merge.Status = willow.EnqueueStatusDuplicate
			return err
		}
	}
	if isLate && group.Sealed {
		return errors.New("it was enqueued earlier, without this merge or with one whose result has expired; use a new ID to run it again")
	}
	return f.app.sendOne(ctx, client, f.merge)
}

// findMerge returns the id of the merge, or nothing. It reads the finished items last, because the merge may finish meanwhile.
func (f *fanOut) findMerge(ctx context.Context, client *willow.Client) (willow.ID, error) {
	group, err := client.ItemGroup(f.keyValues).Get(ctx)
	if err != nil {
		return "", err
	}
	for _, dependent := range group.Dependents {
		item, err := client.Queue(dependent.Queue).GetItem(ctx, dependent.Item)
		if err == nil && dependent.Queue == f.merge.Queue && item.KeyValues[taskKey] == f.merge.Task {
			return item.ID, nil
		} else if err != nil && !errors.Is(err, willow.ErrItemNotFound) {
			return "", err
		}
	}
	if !group.Sealed {
		return "", nil
	}
	// Newest first, because an earlier group may have had the same key values.
	search := &willow.Search{Where: map[string]willow.Tests{}, OrderBy: []willow.OrderBy{{Key: "_willow_ended_ago_ms"}}, Limit: 1000}
	for key, value := range f.merge.Request.KeyValues {
		search.Where[key] = willow.Tests{Eq: value}
	}
	for item, err := range client.Queue(f.merge.Queue).FinishedItems().All(ctx, search) {
		if err != nil || len(item.AfterGroups) == 1 && maps.Equal(item.AfterGroups[0], f.keyValues) {
			return item.ID, err
		}
	}
	return "", nil
}

// Results waits until all members have ended, and returns their outputs in the order of the inputs. If one has not succeeded,
// the error is its [willow.NotDoneError].
func (g *Group[Out]) Results(ctx context.Context) ([]Out, error) {
	if g.Items == nil {
		return nil, ErrNotSent
	}
	if _, err := g.Items.Wait(ctx); err != nil {
		return nil, g.task.wrap(err)
	}
	encoded, err := outputsOf(ctx, g.Items)
	if err != nil {
		return nil, g.task.wrap(err)
	}
	outputs := make([]Out, len(encoded))
	for i, data := range encoded {
		if outputs[i], err = decode[Out](g.task.app, data, ErrInvalidOutput); err != nil {
			return nil, g.task.wrap(fmt.Errorf("output %d: %w", i, err))
		}
	}
	return outputs, nil
}

// outputsOf returns the outputs of all members, or why one is missing.
func outputsOf(ctx context.Context, group *willow.ItemGroupHandle) (outputs []json.RawMessage, missing error) {
	for member, err := range group.Results(ctx, willow.ItemGroupResultsRequest{Limit: 1000}) {
		switch {
		case err != nil:
			return nil, err
		case member.Result != willow.WorkResultDone:
			err = &willow.NotDoneError{Item: member.Item, Result: member.Result, Reason: member.Reason}
		case member.OutputError != "":
			err = &willow.OutputError{Reason: member.OutputError}
		default:
			outputs = append(outputs, member.Output)
			continue
		}
		// A later member's failure may be why this one was cancelled.
		if missing = fmt.Errorf("member %d: %w", member.Index, err); member.Result != willow.WorkResultCancelled {
			break
		}
	}
	return outputs, missing
}
