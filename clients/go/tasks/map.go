package tasks

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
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
	if errors.Is(err, willow.ErrPartitionKeyMissing) {
		if err = f.addPartitionKey(ctx, client, jobs); err == nil {
			created, err = client.ItemGroup(f.keyValues).Create(ctx, request)
		}
	}
	if err != nil {
		return err
	}
	hasMembers := len(jobs) > 0 && jobs[0] != f.merge
	if err = f.fill(ctx, client, created, jobs); err != nil && !created.Sealed && hasMembers {
		return fmt.Errorf("%w; the jobs that were added still run, so pass this ID in MapOptions to add only the rest", err)
	}
	return err
}

// addPartitionKey gives the group the value that all jobs share. Their requests refer to the same map of key values.
func (f *fanOut) addPartitionKey(ctx context.Context, client *willow.Client, jobs []*NewJob) error {
	partitions, err := client.Partitions().Get(ctx)
	if err != nil {
		return err
	}
	// An empty map can be in any partition.
	key, shared := partitions.Key, any("")
	for i, job := range jobs {
		value, ok := job.Request.KeyValues[key]
		switch {
		case !ok:
			return fmt.Errorf("the space is partitioned by %s; add it to the Keys of the task %s", key, job.Task)
		case i > 0 && value != shared:
			return fmt.Errorf("%w: the space is partitioned by %s; enqueue one map for each %[2]s", ErrInvalidInput, key)
		}
		shared = value
	}
	f.keyValues[key] = shared
	return nil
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
		if err := f.sendMerge(ctx, client, created, len(members)); err != nil {
			return err
		}
	}
	_, err := client.ItemGroup(f.keyValues).Seal(ctx, willow.SealItemGroupRequest{Total: new(uint32(len(members)))})
	return err
}

// sendMerge adds the merge once. Its idempotency key needs no permission to read, but expires, so a late repeat looks for it.
func (f *fanOut) sendMerge(ctx context.Context, client *willow.Client, group *willow.ItemGroup, total int) error {
	if group.Age.Duration() >= idempotencyTime {
		id, err := f.findMerge(ctx, client)
		switch {
		case isForbidden(err) && int(group.Total) < total:
			// There is no merge yet, because it is sent after the last member.
		case isForbidden(err):
			return fmt.Errorf("after five minutes, a repeat needs the permission queues.read to find its merge: %w", err)
		case err != nil && !errors.Is(err, willow.ErrQueueNotFound):
			return err
		case id != "":
			f.merge.ID, f.merge.Status = id, willow.EnqueueStatusDuplicate
			return nil
		case group.Sealed:
			return errors.New("it was enqueued earlier, without this merge or with one whose result has expired; use a new ID to run it again")
		}
	}
	if err := f.app.sendOne(ctx, client, f.merge); err != nil || total > 0 {
		return err
	}
	return f.refuseStaleMerge(ctx, client)
}

// refuseStaleMerge fails if an empty map has got the merge of a deleted group. Such a merge has ended before the seal.
func (f *fanOut) refuseStaleMerge(ctx context.Context, client *willow.Client) error {
	result, err := client.Queue(f.merge.Queue).GetItemResult(ctx, f.merge.ID)
	if hasEnded := errors.Is(err, willow.ErrItemNotFound) || err == nil && result.Ended; !hasEnded {
		return err
	}
	if group, err := client.ItemGroup(f.keyValues).Get(ctx); err != nil || group.Sealed {
		return err
	}
	return errors.New("it is empty, and would get the merge of an earlier map with this ID; use a new ID, or repeat it in ten minutes")
}

// findMerge returns the id of the merge, or nothing. It searches in the order in which an item moves, so it cannot miss it. The
// group's Dependents would be empty unless the caller may read all items.
func (f *fanOut) findMerge(ctx context.Context, client *willow.Client) (willow.ID, error) {
	queue, group := client.Queue(f.merge.Queue), client.ItemGroup(f.keyValues)
	search := &willow.Search{Where: map[string]willow.Tests{}, Limit: 1000}
	for key, value := range f.merge.Request.KeyValues {
		search.Where[key] = willow.Tests{Eq: value}
	}
	for _, items := range []iter.Seq2[willow.ItemInfo, error]{queue.Items(ctx, search), queue.DeadLetters().All(ctx, search)} {
		for item, err := range items {
			if err != nil {
				return "", err
			}
			if isMerge, err := f.isMerge(ctx, group, item.AfterGroups, item.Age); isMerge || err != nil {
				return item.ID, err
			}
		}
	}
	if current, err := group.Get(ctx); err != nil || !current.Sealed {
		return "", err
	}
	for item, err := range queue.FinishedItems().All(ctx, search) {
		if err != nil {
			return "", err
		}
		if isMerge, err := f.isMerge(ctx, group, item.AfterGroups, item.Age+item.EndedAgo); isMerge || err != nil {
			return item.ID, err
		}
	}
	return "", nil
}

// isMerge reports whether an item depends on this group, and not on a deleted one with the same key values.
func (f *fanOut) isMerge(ctx context.Context, group *willow.ItemGroupHandle, after []willow.KV, age willow.Millis) (bool, error) {
	// The search has compared the partition key, if there is one.
	if len(after) != 1 || after[0][taskKey] != f.keyValues[taskKey] || after[0][mapKey] != f.ID {
		return false, nil
	}
	// The group's age is read last, so it cannot be too small.
	current, err := group.Get(ctx)
	return err == nil && age <= current.Age, err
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
