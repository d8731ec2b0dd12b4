package willow

import (
	"context"
	"iter"
)

// Queues are the calls for all queues.
type Queues struct{ client *Client }

// Queues returns the calls for all queues.
func (c *Client) Queues() Queues { return Queues{c} }

// Query returns one page of the queues that match.
func (q Queues) Query(ctx context.Context, search *Search) (*Page[QueueInfo], error) {
	return page[QueueInfo](ctx, q.finder(), search)
}

// All returns all queues that match.
func (q Queues) All(ctx context.Context, search *Search) iter.Seq2[QueueInfo, error] {
	return all[QueueInfo](ctx, q.finder(), search)
}

func (q Queues) finder() finder { return finder{client: q.client, operation: "POST /v1/queues/query"} }

// A Queue has the calls for one queue.
type Queue struct {
	client *Client
	name   string
}

// Queue returns the calls for a queue, by its name or id. It need not exist yet.
func (c *Client) Queue(name string) *Queue { return &Queue{client: c, name: name} }

// Name returns the name or id by which you have asked for the queue.
func (q *Queue) Name() string { return q.name }

func (q *Queue) call(operation string, arguments ...string) *call {
	return newCall(operation, append([]string{q.name}, arguments...)...)
}

func (q *Queue) finder(operation string, options ...QueryOption) finder {
	return finder{q.client, operation, []string{q.name}, options}
}

// Create creates the queue. The name in the request can be empty.
func (q *Queue) Create(ctx context.Context, request CreateQueueRequest) (*QueueInfo, error) {
	if request.Name == "" {
		request.Name = q.name
	}
	return change[QueueInfo](ctx, q.client, newCall("POST /v1/queues").json(request), request.RequestID)
}

// Get returns the queue.
func (q *Queue) Get(ctx context.Context) (*QueueInfo, error) {
	return read[QueueInfo](ctx, q.client, q.call("GET /v1/queues/{queue}"))
}

// Update changes the settings in the request, and keeps the others.
func (q *Queue) Update(ctx context.Context, request PatchQueueRequest, options ...CallOption) (*QueueInfo, error) {
	call := q.call("PATCH /v1/queues/{queue}").json(request)
	return change[QueueInfo](ctx, q.client, call, request.RequestID, options...)
}

// ReplaceSettings replaces all settings. Those that the request leaves out get their defaults.
func (q *Queue) ReplaceSettings(
	ctx context.Context, request UpdateQueueRequest, options ...CallOption,
) (*QueueInfo, error) {
	call := q.call("PUT /v1/queues/{queue}").json(request)
	return change[QueueInfo](ctx, q.client, call, request.RequestID, options...)
}

// Delete deletes the queue with everything in it. Callers no longer see it at once; its rows are removed in the
// background.
func (q *Queue) Delete(ctx context.Context, options ...CallOption) (*DeletingReply, error) {
	return change[DeletingReply](ctx, q.client, q.call("DELETE /v1/queues/{queue}"), "", options...)
}

// Isolate gives the queue nodes of its own, in a new space. It can be used as before. It has arrived when MovingTo is
// gone from the space.
func (q *Queue) Isolate(ctx context.Context, request IsolateQueueRequest) (*Space, error) {
	return change[Space](ctx, q.client, q.call("POST /v1/queues/{queue}/isolate").json(request), request.RequestID)
}

// Pause stops delivering items, in the whole queue or for those that match a query.
func (q *Queue) Pause(ctx context.Context, request QueueActionRequest) (*PauseReply, error) {
	return queueAction[PauseReply](ctx, q, "POST /v1/queues/{queue}/pause", request)
}

// Drain stops accepting new items, in the whole queue or for those that match a query.
func (q *Queue) Drain(ctx context.Context, request QueueActionRequest) (*PauseReply, error) {
	return queueAction[PauseReply](ctx, q, "POST /v1/queues/{queue}/drain", request)
}

// Resume ends the pause or drain that has the same query.
func (q *Queue) Resume(ctx context.Context, request QueueActionRequest) error {
	_, err := queueAction[struct{}](ctx, q, "POST /v1/queues/{queue}/resume", request)
	return err
}

func queueAction[T any](ctx context.Context, q *Queue, operation string, request QueueActionRequest) (*T, error) {
	if err := q.client.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	return change[T](ctx, q.client, q.call(operation).json(request), request.RequestID)
}

// Purge removes waiting and delayed items: all of them, or those that match.
func (q *Queue) Purge(ctx context.Context, request RemoveItemsRequest) (*RemovedReply, error) {
	return q.remove(ctx, "POST /v1/queues/{queue}/purge", request)
}

// CancelItems removes items, and stops the work on those that consumers have.
func (q *Queue) CancelItems(ctx context.Context, request RemoveItemsRequest) (*RemovedReply, error) {
	return q.remove(ctx, "POST /v1/queues/{queue}/cancel", request)
}

func (q *Queue) remove(ctx context.Context, operation string, request RemoveItemsRequest) (*RemovedReply, error) {
	if err := q.client.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	return change[RemovedReply](ctx, q.client, q.call(operation).json(request), request.RequestID)
}

// Reschedule moves items to the front of the queue, or makes delayed ones due now.
func (q *Queue) Reschedule(ctx context.Context, request RescheduleRequest) (*RescheduleReply, error) {
	if err := q.client.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	return change[RescheduleReply](ctx, q.client, q.call("POST /v1/queues/{queue}/reschedule").json(request), request.RequestID)
}

// ChangeItems changes when waiting and delayed items are due, or their priority: of one item, of those that match, or of
// all.
func (q *Queue) ChangeItems(ctx context.Context, request ChangeItemsRequest) (*RescheduleReply, error) {
	if err := q.client.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	call := q.call("POST /v1/queues/{queue}/items/change").json(request)
	return change[RescheduleReply](ctx, q.client, call, request.RequestID)
}

// Taint replaces the taints for all channels that match a query, also for those that are created later.
func (q *Queue) Taint(ctx context.Context, request TaintChannelsRequest) (*TaintChannelsReply, error) {
	if err := q.client.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	return change[TaintChannelsReply](ctx, q.client, q.call("PUT /v1/queues/{queue}/taints").json(request), request.RequestID)
}

// Taints returns the taints that the queue has for queries.
func (q *Queue) Taints(ctx context.Context) (*QueryTaintsReply, error) {
	return read[QueryTaintsReply](ctx, q.client, q.call("GET /v1/queues/{queue}/taints"))
}

// Activity says what the queue did in the last hour.
func (q *Queue) Activity(ctx context.Context) (*Activity, error) {
	return read[Activity](ctx, q.client, q.call("GET /v1/queues/{queue}/activity"))
}

// When estimates when a consumer gets an item, or says why this is unknown.
func (q *Queue) When(ctx context.Context, item ID) (*ItemStart, error) {
	return read[ItemStart](ctx, q.client, q.call("GET /v1/queues/{queue}/items/{item}/when", string(item)))
}

// WhenBatch does the same for up to 1000 items. This costs hardly more than one.
func (q *Queue) WhenBatch(ctx context.Context, request ItemStartsRequest) (*ItemStarts, error) {
	return read[ItemStarts](ctx, q.client, q.call("POST /v1/queues/{queue}/items/when").json(request))
}

// WhatIf plays the history of queues again with other limits, shares or workers, and says who would have waited how long.
// Nothing is changed.
func (q Queues) WhatIf(ctx context.Context, request WhatIfRequest) (*WhatIfReply, error) {
	return read[WhatIfReply](ctx, q.client, newCall("POST /v1/what-if").json(request))
}
