package tasks

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks/internal/wire"
)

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
	// The item group of the members. Nil if the jobs were intercepted: see [ErrNotSent].
	Items *willow.ItemGroupHandle

	task *definition
	// Set if the id comes from the caller, so that the map may exist under an alias of the task.
	client *willow.Client
}

// A Merge is the input of a merge with further arguments: see [MapThenWith].
type Merge[Part, Args any] struct {
	// The outputs of the members, in the order of their inputs.
	Results []Part `json:"results"`
	// The data of the job.
	Args Args `json:"args"`
}

// mergeResults is a Merge without its arguments.
type mergeResults[Part any] struct {
	Results []Part `json:"results"`
}

type mergeInput interface {
	partTypes() (results, arguments reflect.Type)
}

func (Merge[Part, Args]) partTypes() (results, arguments reflect.Type) {
	return reflect.TypeFor[mergeResults[Part]](), reflect.TypeFor[Args]()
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

// Group returns the jobs of an earlier map of this task. It makes no request. keys is nil, or in a partitioned space has the value
// of the partition key.
func (t *Task[In, Out]) Group(id string, keys willow.KV) (*Group[Out], error) {
	client, err := t.app.Client()
	if err != nil {
		return nil, t.wrap(err)
	}
	keyValues := willow.KV{}
	maps.Copy(keyValues, keys)
	keyValues[taskKey], keyValues[mapKey] = t.name, id
	return &Group[Out]{ID: id, Items: client.ItemGroup(keyValues), task: t.definition, client: client}, nil
}

// MapThen is [Task.Map] followed by a job of merge, whose input is the outputs in the order of the inputs. The merge takes its
// key values from the first input. This is a function, because methods cannot have type parameters.
func MapThen[In, Part, Out any](
	ctx context.Context, task *Task[In, Part], inputs []In, merge *Task[[]Part, Out], options *MapOptions,
) (*Handle[Out], error) {
	arguments := wire.Encoded{JSON: json.RawMessage(null)}
	if merge.shape.IsTyped() {
		arguments.Fields = []string{}
	}
	return mapThen(ctx, task, inputs, merge, arguments, options)
}

// MapThenWith is [MapThen] for a merge with further arguments, such as the id of a document. The merge takes its key values from
// them, or else from the first input.
func MapThenWith[In, Part, Args, Out any](
	ctx context.Context, task *Task[In, Part], inputs []In, merge *Task[Merge[Part, Args], Out], args Args, options *MapOptions,
) (*Handle[Out], error) {
	arguments, err := encode(merge.app, args, merge.shape, ErrInvalidInput)
	if err != nil {
		return nil, merge.wrap(err)
	}
	return mapThen(ctx, task, inputs, merge, arguments, options)
}

func mapThen[In, Part, Parts, Out any](
	ctx context.Context, task *Task[In, Part], inputs []In, merge *Task[Parts, Out], arguments wire.Encoded, options *MapOptions,
) (*Handle[Out], error) {
	members, err := task.newJobs(inputs, nil)
	if err != nil {
		return nil, task.wrap(err)
	}
	if wire.HasDuration(reflect.TypeFor[Part]()) {
		// A worker of an earlier version could not read the results.
		arguments.MarkDuration()
	}
	fanOut := task.newFanOut(options)
	if fanOut.merge, err = merge.newMerge(members, arguments); err != nil {
		return nil, merge.wrap(err)
	}
	client, err := fanOut.submit(ctx, members)
	if err != nil {
		return nil, task.wrap(err)
	}
	return merge.handleOf(client, fanOut.merge), nil
}

func (t *Task[In, Out]) newMerge(members []*NewJob, arguments wire.Encoded) (job *NewJob, err error) {
	if len(t.meteredUnits) > 0 {
		return nil, errors.New("a merge cannot have a Cost function, because its input is not known yet; remove it")
	}
	var first json.RawMessage
	if len(members) > 0 {
		first = members[0].Request.Data.(json.RawMessage)
	}
	job = t.jobWith(arguments)
	if job.Request.KeyValues, err = t.keyValues(first, arguments.JSON); err == nil {
		job.Request.Costs, err = t.costs(*new(In))
	} else if first == nil {
		err = fmt.Errorf("%w; a merge takes its keys from its arguments or the first input, so pass at least one", err)
	}
	return job, err
}

// A fanOut enqueues a map in chunks. The server does the rest.
type fanOut struct {
	MapOptions
	task      *definition
	keyValues willow.KV
	// Nil if there is none.
	merge *NewJob
	// Whether the id comes from the caller, and whether a request has added a member.
	mayRepeat, hasAdded bool
}

func (d *definition) newFanOut(options *MapOptions) *fanOut {
	settings := orZero(options)
	mayRepeat := settings.ID != ""
	settings.ID = cmp.Or(settings.ID, rand.Text())
	return &fanOut{MapOptions: settings, task: d, keyValues: willow.KV{taskKey: d.name, mapKey: settings.ID}, mayRepeat: mayRepeat}
}

func (f *fanOut) submit(ctx context.Context, jobs []*NewJob) (*willow.Client, error) {
	if err := checkDuration("Keep", f.Keep); err != nil {
		return nil, err
	}
	// This shows the map to middleware. It is not sent.
	for i, job := range jobs {
		job.Request.Group, job.Request.GroupIndex = f.keyValues, new(uint32(i))
	}
	if f.merge != nil {
		f.merge.Request.After = []willow.Earlier{{Group: f.keyValues}}
		jobs = append(jobs, f.merge)
	}
	send := f.send
	if f.mayRepeat {
		send = f.sendRepeatable
	}
	client, err := f.task.app.submit(ctx, jobs, send)
	if err != nil {
		return nil, fmt.Errorf("the map with the ID %q: %w", f.ID, err)
	}
	return client, nil
}

func (f *fanOut) membersOf(jobs []*NewJob) []*NewJob {
	return slices.DeleteFunc(slices.Clone(jobs), func(job *NewJob) bool { return job == f.merge })
}

func (f *fanOut) send(ctx context.Context, client *willow.Client, jobs []*NewJob) error {
	members := f.membersOf(jobs)
	for _, job := range members {
		job.declareEarlierForm()
	}
	request := willow.EnqueueMapRequest{KeyValues: f.keyValues, Total: uint32(len(members)), Keep: willow.MillisOf(f.Keep)}
	if f.CancelOnFailure {
		request.OnFailure = willow.OnFailureCancel
	}
	if len(members) < len(jobs) {
		request.Merge = &willow.MapMerge{Queue: f.merge.Queue, Item: itemOf(f.merge.Request)}
		request.Merge.Item.After = nil
	}
	// The request reports what cannot be encoded.
	common, _ := json.Marshal(request)
	for first := 0; ; {
		request.FirstIndex, request.Items = new(uint32(first)), firstChunk(members[first:], chunkBytes-len(common))
		if first == 0 && len(request.Items) < len(members) {
			if err := checkOnePartition(ctx, client, members); err != nil {
				return err
			}
		}
		reply, err := f.sendChunk(ctx, client, members[first:], request)
		f.hasAdded = f.hasAdded || slices.ContainsFunc(orZero(reply).Results, func(result willow.EnqueueResult) bool {
			return result.Error == nil && result.Status != willow.EnqueueStatusDuplicate
		})
		if err == nil && useEarlierForms(members[first:], reply.Results) {
			continue
		}
		if err == nil {
			err = f.task.app.acceptAll(members, first, reply.Results)
		}
		if err != nil && (first > 0 || reply != nil) {
			return fmt.Errorf("%w; the jobs that were added still run, so pass this ID in MapOptions to add only the rest", err)
		} else if err != nil {
			return err
		}
		if first += len(request.Items); first == len(members) {
			return f.accept(reply.Group, request.Merge != nil)
		}
	}
}

// sendChunk sends a request with the first of these members.
func (f *fanOut) sendChunk(
	ctx context.Context, client *willow.Client, members []*NewJob, request willow.EnqueueMapRequest,
) (*willow.EnqueueMapReply, error) {
	queue := client.Queue(f.task.queue)
	if len(members) > 0 {
		queue = client.Queue(members[0].Queue)
	}
	for i := range request.Items {
		request.Items[i].Group, request.Items[i].GroupIndex = nil, nil
	}
	send := func() (*willow.EnqueueMapReply, error) {
		return withQueue(ctx, f.task.app, queue, func() (*willow.EnqueueMapReply, error) { return queue.EnqueueMap(ctx, request) })
	}
	if request.Merge == nil || request.Merge.Queue == queue.Name() {
		return send()
	}
	return withQueue(ctx, f.task.app, client.Queue(request.Merge.Queue), send)
}

// accept records what the server has made of a complete map.
func (f *fanOut) accept(group willow.ItemGroup, hasMerge bool) error {
	if f.keyValues = group.KeyValues; !hasMerge {
		return nil
	}
	if group.Merge == nil {
		return errors.New("it was enqueued earlier without a merge; use a new ID")
	}
	f.merge.ID, f.merge.Status = group.Merge.Item, willow.EnqueueStatusCreated
	// The merge is added with the last member.
	if group.Age > 0 && !f.hasAdded {
		f.merge.Status = willow.EnqueueStatusDuplicate
	}
	return nil
}

// checkOnePartition is for a map of several requests, of which the server could refuse a later one only after the first has run.
func checkOnePartition(ctx context.Context, client *willow.Client, members []*NewJob) error {
	partitions, err := client.Partitions().Get(ctx)
	if err != nil {
		return err
	}
	for _, job := range members {
		if key := partitions.Key; job.Request.KeyValues[key] != members[0].Request.KeyValues[key] {
			return fmt.Errorf("%w: the space is partitioned by %s; enqueue one map for each %[2]s", ErrInvalidInput, key)
		}
	}
	return nil
}

// Progress returns the state and the counts of the map.
func (g *Group[Out]) Progress(ctx context.Context) (*willow.ItemGroup, error) {
	return g.call(ctx, (*willow.ItemGroupHandle).Get)
}

// Cancel cancels the unfinished members, and the merge if there is one.
func (g *Group[Out]) Cancel(ctx context.Context) error {
	_, err := g.call(ctx, (*willow.ItemGroupHandle).Cancel)
	return err
}

// Retry runs the failed and cancelled members again, and then the merge if there is one.
func (g *Group[Out]) Retry(ctx context.Context) error {
	_, err := g.call(ctx, (*willow.ItemGroupHandle).Retry)
	return err
}

func (g *Group[Out]) call(
	ctx context.Context, method func(*willow.ItemGroupHandle, context.Context) (*willow.ItemGroup, error),
) (*willow.ItemGroup, error) {
	if g.Items == nil {
		return nil, ErrNotSent
	}
	group, err := method(g.Items, ctx)
	if g.client != nil && errors.Is(err, willow.ErrItemGroupNotFound) {
		for _, alias := range g.task.aliases {
			earlier, failure := method(g.client.ItemGroup(withKey(g.Items.KeyValues(), taskKey, alias)), ctx)
			if !errors.Is(failure, willow.ErrItemGroupNotFound) && !isForbidden(failure) {
				return earlier, g.task.wrap(failure)
			}
		}
	}
	return group, g.task.wrap(err)
}

// Results waits until all members have ended, and returns their outputs in the order of the inputs. If one has not succeeded,
// the error is its [willow.NotDoneError].
func (g *Group[Out]) Results(ctx context.Context) ([]Out, error) {
	group, err := g.call(ctx, (*willow.ItemGroupHandle).Wait)
	if err != nil {
		return nil, err
	}
	items := g.Items
	if g.client != nil {
		items = g.client.ItemGroup(group.KeyValues)
	}
	encoded, err := outputsOf(ctx, items)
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
