package willow

import (
	"context"
	"iter"
)

// Channels are the calls for the channels of one queue.
type Channels struct{ queue *Queue }

// Channels returns the calls for the channels of the queue.
func (q *Queue) Channels() Channels { return Channels{q} }

// Prepare changes metadata and taints of a channel, which is created if it does not exist.
func (c Channels) Prepare(ctx context.Context, request PrepareChannelRequest) (*PatchMetadataReply, error) {
	call := c.queue.call("POST /v1/queues/{queue}/channels").json(request)
	return change[PatchMetadataReply](ctx, c.queue.client, call, request.RequestID)
}

// Get returns one channel.
func (c Channels) Get(ctx context.Context, channel ID) (*Channel, error) {
	call := c.queue.call("GET /v1/queues/{queue}/channels/{channel}", string(channel))
	return read[Channel](ctx, c.queue.client, call)
}

// PatchMetadata changes metadata and taints of a channel.
func (c Channels) PatchMetadata(
	ctx context.Context, channel ID, request PatchMetadataRequest, options ...CallOption,
) (*PatchMetadataReply, error) {
	call := c.queue.call("PATCH /v1/queues/{queue}/channels/{channel}/metadata", string(channel)).json(request)
	return change[PatchMetadataReply](ctx, c.queue.client, call, request.RequestID, options...)
}

// Delete removes the channel's waiting items and its metadata.
func (c Channels) Delete(ctx context.Context, channel ID) (*RemovedReply, error) {
	call := c.queue.call("DELETE /v1/queues/{queue}/channels/{channel}", string(channel))
	return change[RemovedReply](ctx, c.queue.client, call, "")
}

// Explain says why the channel's items are not delivered, and how many others are delivered before the next one.
func (c Channels) Explain(ctx context.Context, channel ID) (*ChannelExplanation, error) {
	call := c.queue.call("GET /v1/queues/{queue}/channels/{channel}/explain", string(channel))
	return read[ChannelExplanation](ctx, c.queue.client, call)
}

// Query returns one page of the channels that match.
func (c Channels) Query(ctx context.Context, search *Search) (*Page[Channel], error) {
	return page[Channel](ctx, c.finder(), search)
}

// All returns all channels that match.
func (c Channels) All(ctx context.Context, search *Search) iter.Seq2[Channel, error] {
	return all[Channel](ctx, c.finder(), search)
}

func (c Channels) finder() finder { return c.queue.finder("POST /v1/queues/{queue}/channels/query") }

// Schedules are the calls for the recurring items of one queue.
type Schedules struct{ queue *Queue }

// Schedules returns the calls for the recurring items of the queue.
func (q *Queue) Schedules() Schedules { return Schedules{q} }

// Set adds an item again and again. It replaces the schedule for the same key values.
func (s Schedules) Set(ctx context.Context, request SetScheduleRequest) (*Schedule, error) {
	request.Item.Data, request.Item.DataBase64 = encodeData(request.Item.Data, request.Item.DataBase64)
	call := s.queue.call("PUT /v1/queues/{queue}/schedules").json(request)
	return change[Schedule](ctx, s.queue.client, call, request.RequestID)
}

// Delete ends a schedule.
func (s Schedules) Delete(ctx context.Context, request ScheduleActionRequest) error {
	call := s.queue.call("POST /v1/queues/{queue}/schedules/delete").json(request)
	_, err := change[struct{}](ctx, s.queue.client, call, request.RequestID)
	return err
}

// Run adds the item of a schedule at once.
func (s Schedules) Run(ctx context.Context, request ScheduleActionRequest) (*EnqueueReply, error) {
	call := s.queue.call("POST /v1/queues/{queue}/schedules/run").json(request)
	return change[EnqueueReply](ctx, s.queue.client, call, request.RequestID)
}

// Pause skips the due times of a schedule until it is resumed.
func (s Schedules) Pause(ctx context.Context, request ScheduleActionRequest) (*Schedule, error) {
	call := s.queue.call("POST /v1/queues/{queue}/schedules/pause").json(request)
	return change[Schedule](ctx, s.queue.client, call, request.RequestID)
}

// Resume lets a paused schedule add its item again, from the next due time on.
func (s Schedules) Resume(ctx context.Context, request ScheduleActionRequest) (*Schedule, error) {
	call := s.queue.call("POST /v1/queues/{queue}/schedules/resume").json(request)
	return change[Schedule](ctx, s.queue.client, call, request.RequestID)
}

// Query returns one page of the schedules that match.
func (s Schedules) Query(ctx context.Context, search *Search) (*Page[Schedule], error) {
	return page[Schedule](ctx, s.finder(), search)
}

// All returns all schedules that match.
func (s Schedules) All(ctx context.Context, search *Search) iter.Seq2[Schedule, error] {
	return all[Schedule](ctx, s.finder(), search)
}

func (s Schedules) finder() finder { return s.queue.finder("POST /v1/queues/{queue}/schedules/query") }
