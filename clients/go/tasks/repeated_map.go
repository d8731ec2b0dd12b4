package tasks

import (
	"context"
	"errors"
	"maps"
	"slices"

	willow "github.com/willow-project/willow/clients/go"
)

// A place is what the server compares of a repeated job, besides its data. A deployment can change both parts, so a repeated
// map takes them from its first run.
type place struct {
	queue     string
	keyValues willow.KV
}

func (j *NewJob) place() place { return place{j.Queue, j.Request.KeyValues} }

func (j *NewJob) moveTo(place place) { j.Queue, j.Request.KeyValues = place.queue, place.keyValues }

// equals compares the queues, tasks and keys, but no other values.
func (p place) equals(other place) bool {
	return p.queue == other.queue && taskOf(p.keyValues) == taskOf(other.keyValues) &&
		maps.EqualFunc(p.keyValues, other.keyValues, func(any, any) bool { return true })
}

func withKey(keyValues willow.KV, key string, value any) willow.KV {
	changed := willow.KV{}
	maps.Copy(changed, keyValues)
	changed[key] = value
	return changed
}

// sendRepeatable sends a map whose id comes from the caller.
func (f *fanOut) sendRepeatable(ctx context.Context, client *willow.Client, jobs []*NewJob) error {
	members := f.membersOf(jobs)
	name, err := f.firstName(ctx, client, jobs)
	if err != nil {
		return err
	}
	if name != f.task.name {
		f.keyValues = withKey(f.keyValues, taskKey, name)
		for _, job := range members {
			job.Request.KeyValues = withKey(job.Request.KeyValues, taskKey, name)
		}
	}
	// After a conflict, send gives a member the data of an earlier library.
	data := make([]any, len(members))
	for i, job := range members {
		data[i] = job.Request.Data
	}
	conflict := f.send(ctx, client, jobs)
	if !errors.Is(conflict, willow.ErrItemGroupConflict) {
		return conflict
	}
	group, err := f.findGroup(ctx, client, name, jobs)
	if group == nil {
		return errors.Join(conflict, err)
	}
	hasChanged, err := f.placeMembers(ctx, client, group, members)
	merge, places := new(NewJob), []place{{}}
	if err == nil && len(members) < len(jobs) {
		merge = f.merge
		places, err = f.placesOfMerge(ctx, client, group)
	}
	if err != nil {
		return errors.Join(conflict, err)
	}
	refused := merge.place()
	for _, place := range places {
		if !hasChanged && place.equals(refused) {
			continue
		}
		merge.moveTo(place)
		for i, job := range members {
			job.Request.Data = data[i]
		}
		if err := f.send(ctx, client, jobs); !errors.Is(err, willow.ErrItemGroupConflict) {
			return err
		}
	}
	return conflict
}

// firstName returns the name under which the map exists, or else the present one.
func (f *fanOut) firstName(ctx context.Context, client *willow.Client, jobs []*NewJob) (string, error) {
	for _, alias := range f.task.aliases {
		if group, err := f.findGroup(ctx, client, alias, jobs); err != nil {
			return "", err
		} else if group == nil {
			continue
		}
		if group, err := f.findGroup(ctx, client, f.task.name, jobs); group == nil {
			return alias, err
		}
		break
	}
	return f.task.name, nil
}

// findGroup returns nil if the map does not exist under this name.
func (f *fanOut) findGroup(ctx context.Context, client *willow.Client, name string, jobs []*NewJob) (*willow.ItemGroup, error) {
	keyValues := willow.KV{taskKey: name, mapKey: f.ID}
	group, err := client.ItemGroup(keyValues).Get(ctx)
	if errors.Is(err, willow.ErrPartitionKeyMissing) {
		// The server has added the partition key of the jobs.
		partitions, failure := client.Partitions().Get(ctx)
		if failure != nil {
			return nil, failure
		}
		if keyValues[partitions.Key] = ""; len(jobs) > 0 && jobs[0].Request.KeyValues[partitions.Key] != nil {
			keyValues[partitions.Key] = jobs[0].Request.KeyValues[partitions.Key]
		}
		group, err = client.ItemGroup(keyValues).Get(ctx)
	}
	if errors.Is(err, willow.ErrItemGroupNotFound) || isForbidden(err) {
		return nil, nil
	}
	return group, err
}

// placeMembers places the members that the group has as they are there. The missing ones stay as they are.
func (f *fanOut) placeMembers(
	ctx context.Context, client *willow.Client, group *willow.ItemGroup, members []*NewJob,
) (hasChanged bool, _ error) {
	for known, err := range client.ItemGroup(group.KeyValues).Results(ctx, willow.ItemGroupResultsRequest{Limit: 1000}) {
		if isForbidden(err) || errors.Is(err, willow.ErrItemGroupConflict) {
			break
		} else if err != nil {
			return false, err
		} else if int(known.Index) >= len(members) {
			break
		}
		job := members[known.Index]
		like, err := f.task.placeLike(ctx, client, job.place(), place{known.Queue, known.KeyValues})
		if err != nil {
			return false, err
		}
		hasChanged = hasChanged || !like.equals(job.place())
		job.moveTo(like)
	}
	return hasChanged, nil
}

// placesOfMerge returns where the merge of the first run may be.
func (f *fanOut) placesOfMerge(ctx context.Context, client *willow.Client, group *willow.ItemGroup) (places []place, err error) {
	queue := f.merge.Queue
	if group.Merge != nil {
		queue = group.Merge.Queue
		if known, err := client.Queue(queue).Jobs().Get(ctx, group.Merge.Item); err == nil {
			places = []place{{queue, known.KeyValues}}
		} else if !isForbidden(err) && !isMissing(err) {
			return nil, err
		}
	}
	if places == nil {
		// The merge is not added yet, or cannot be read.
		for _, name := range f.merge.task.names() {
			places = append(places, place{queue, withKey(f.merge.Request.KeyValues, taskKey, name)})
		}
	}
	for i, known := range places {
		if places[i], err = f.merge.task.placeLike(ctx, client, f.merge.place(), known); err != nil {
			return nil, err
		}
	}
	return places, nil
}

// placeLike returns the place of a known job, unless that belongs to another task. A key that both have must still be equal.
func (d *definition) placeLike(ctx context.Context, client *willow.Client, own, known place) (place, error) {
	if !slices.Contains(d.names(), taskOf(known.keyValues)) {
		return own, nil
	}
	if known.queue != own.queue {
		if queues, err := d.otherQueues(ctx, client); !slices.Contains(queues, known.queue) {
			return own, err
		}
	}
	keyValues := maps.Clone(known.keyValues)
	for key := range keyValues {
		if value, has := own.keyValues[key]; has && key != taskKey {
			keyValues[key] = value
		}
	}
	return place{known.queue, keyValues}, nil
}
