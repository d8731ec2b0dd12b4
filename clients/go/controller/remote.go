package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// server is what a queue needs from Willow. Most tests have one in memory.
type server interface {
	// Prepare creates the queue if there is none.
	Prepare(ctx context.Context) error
	// Enqueue adds items. Each has its own result.
	Enqueue(ctx context.Context, items []willow.NewItem) ([]willow.EnqueueResult, error)
	// Dequeue takes items, and waits for them.
	Dequeue(ctx context.Context, request willow.DequeueRequest) ([]willow.Delivery, error)
	// Settle ends or renews deliveries, and takes the next items.
	Settle(ctx context.Context, request willow.SettleRequest) (*willow.SettleReply, error)
	// Demote sets the priority of the items with these key values, unless they are in flight.
	Demote(ctx context.Context, keyValues willow.KV, priority int32) error
	// Delayed finds items that wait for their time.
	Delayed(ctx context.Context, query *willow.Search, found func(willow.ItemInfo)) error
	// Look returns what identifies the queue and its data, and how many items wait.
	Look(ctx context.Context) (identity string, waiting int, err error)
	// Join makes this replica a member until ctx ends. It reports who the members are, whenever that changes.
	Join(ctx context.Context, report func(members []uint64, me uint64)) error
}

// remote is the queue in Willow.
type remote struct {
	client  *willow.Client
	queue   *willow.Queue
	options options
	// So that this is logged only once.
	mayNotSeeCluster sync.Once
}

// programKey is a label of the queue. Its value is the program for which the queue was created.
const programKey = "program"

// InstanceKey is a label of the queue, with a random value. It tells the queue from an earlier one, which had the same id.
const InstanceKey = "instance"

func (r *remote) Prepare(ctx context.Context) error {
	if r.options.aroundCreate != nil {
		return r.options.aroundCreate(ctx, r.create)
	}
	return r.create(ctx)
}

func (r *remote) create(ctx context.Context) error {
	// If a replica crashes, Willow counts a failure. If the crashes go on, this keeps the replicas from crashing in turn.
	backoff := willow.Backoff{Initial: new(willow.Millis(100)), Factor: new(2.0), Max: new(willow.MillisOf(time.Minute))}
	labels := willow.KV{InstanceKey: rand.Text()}
	if r.options.program != "" {
		labels[programKey] = r.options.program
	}
	_, err := r.queue.Create(ctx, willow.CreateQueueRequest{KeyValues: labels, Defaults: &willow.ItemDefaults{
		Updatable: new(true), MaxAttempts: willow.Unlimited, Backoff: &backoff,
	}})
	// A client that may not create queues can use one that another client has created.
	if !errors.Is(err, willow.ErrAlreadyExists) && !errors.Is(err, willow.ErrForbidden) {
		return err
	}
	queue, missing := r.queue.Get(ctx)
	if missing != nil {
		return err
	}
	return r.checkProgram(queue)
}

// checkProgram keeps different controllers apart that have the same name by chance. They would share the work, and each would never
// hear of the part of the other.
func (r *remote) checkProgram(queue *willow.QueueInfo) error {
	program, isKnown := queue.KeyValues[programKey]
	if !isKnown || r.options.isShared || program == r.options.program {
		return nil
	}
	return fmt.Errorf("the queue %s belongs to a controller of the program %v, and this is %s; set another name with the option QueueName, "+
		"or this one if both are the same controller", r.options.queue, program, r.options.program)
}

func (r *remote) Enqueue(ctx context.Context, items []willow.NewItem) ([]willow.EnqueueResult, error) {
	reply, err := r.queue.EnqueueBatch(ctx, willow.EnqueueBatchRequest{Items: items})
	if err != nil {
		return nil, err
	}
	return reply.Results, nil
}

func (r *remote) Dequeue(ctx context.Context, request willow.DequeueRequest) ([]willow.Delivery, error) {
	reply, err := r.queue.Dequeue(ctx, request)
	if err != nil {
		return nil, err
	}
	return reply.Items, nil
}

func (r *remote) Settle(ctx context.Context, request willow.SettleRequest) (*willow.SettleReply, error) {
	return r.queue.Settle(ctx, request)
}

func (r *remote) Demote(ctx context.Context, keyValues willow.KV, priority int32) error {
	where := map[string]willow.Tests{}
	for key, value := range keyValues {
		where[key] = willow.Tests{Eq: value}
	}
	_, err := r.queue.ChangeItems(ctx, willow.ChangeItemsRequest{Query: &willow.Search{Where: where}, Priority: &priority})
	return err
}

func (r *remote) Delayed(ctx context.Context, query *willow.Search, found func(willow.ItemInfo)) error {
	for item, err := range r.queue.Items(ctx, query, willow.InStates(willow.ItemStateDelayed), willow.WithData()) {
		if err != nil {
			return err
		}
		found(item)
	}
	return nil
}

func (r *remote) Look(ctx context.Context) (identity string, waiting int, err error) {
	queue, err := r.queue.Get(ctx)
	if err != nil {
		return "", 0, err
	}
	identity = fmt.Sprint(queue.ID, queue.KeyValues[InstanceKey])
	cluster, err := r.client.Cluster().Get(ctx)
	switch {
	case err == nil:
		identity += string(cluster.ID)
	case errors.Is(err, willow.ErrForbidden):
		r.mayNotSeeCluster.Do(func() {
			r.options.log.Info("without the permission cluster.read, this controller does not notice if Willow is restored from a backup")
		})
	default:
		return "", 0, err
	}
	if len(r.options.keys) == 0 {
		return identity, int(queue.Counts.Waiting), nil
	}
	// Others share the queue.
	mine := *r.options.query(allSlots)
	mine.Count, mine.Limit = true, 1
	page, err := r.queue.Query(ctx, &mine, willow.InStates(willow.ItemStateWaiting))
	if err != nil || page.Count == nil {
		return "", 0, err
	}
	return identity, int(page.Count.Total), nil
}

// Join holds a lock that all replicas share. Its holders are the members.
func (r *remote) Join(ctx context.Context, report func(members []uint64, me uint64)) error {
	// Only replicas of the same controller may share the work.
	if err := r.Prepare(ctx); err != nil {
		return err
	}
	keyValues := maps.Clone(r.options.keys)
	keyValues["controller"] = r.options.queue
	lock, err := r.client.Lock(ctx, keyValues,
		willow.Shared(), willow.Lease(r.options.lease), willow.Owner(r.options.request.Consumer))
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), farewell)
		defer cancel()
		// If this fails, the lease ends soon.
		_ = lock.Release(ctx)
	}()
	return r.follow(ctx, lock, report)
}

func (r *remote) follow(ctx context.Context, lock *willow.Lock, report func(members []uint64, me uint64)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-lock.Lost():
			cancel()
		case <-ctx.Done():
		}
	}()
	query := "controller = " + strconv.Quote(r.options.queue)
	for event, err := range r.client.Locks().Follow(ctx, query) {
		if err != nil {
			return err
		}
		// Controllers with other keys have other members.
		if event.Event != willow.EventChanged || event.Resource.ID != lock.Grants()[0].Lock {
			continue
		}
		members := make([]uint64, len(event.Resource.Holders))
		for i, holder := range event.Resource.Holders {
			members[i] = holder.Token
		}
		slices.Sort(members)
		report(members, lock.Token())
	}
	return errors.New("the lock that the replicas share was lost")
}
