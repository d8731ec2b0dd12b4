package willow

import "context"

func facets(ctx context.Context, c *Client, call *call, request FacetsRequest) (*FacetsReply, error) {
	if err := c.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	return read[FacetsReply](ctx, c, call.json(request))
}

// Facets says which keys the matches have, and the most frequent values of each key.
func (l Locks) Facets(ctx context.Context, request FacetsRequest) (*FacetsReply, error) {
	return facets(ctx, l.client, newCall("POST /v1/locks/query/facets"), request)
}

// Facets says which keys the matches have, and the most frequent values of each key.
func (r Rules) Facets(ctx context.Context, request FacetsRequest) (*FacetsReply, error) {
	return facets(ctx, r.client, newCall("POST /v1/limiter/rules/query/facets"), request)
}

// Facets says which keys the matches have, and the most frequent values of each key.
func (c Counters) Facets(ctx context.Context, request FacetsRequest) (*FacetsReply, error) {
	return facets(ctx, c.client, newCall("POST /v1/limiter/counters/query/facets"), request)
}

// Facets says which keys the matches have, and the most frequent values of each key.
func (q Queues) Facets(ctx context.Context, request FacetsRequest) (*FacetsReply, error) {
	return facets(ctx, q.client, newCall("POST /v1/queues/query/facets"), request)
}

// Facets says which keys the items have that match, and the most frequent values of each key.
func (q *Queue) Facets(ctx context.Context, request FacetsRequest) (*FacetsReply, error) {
	return facets(ctx, q.client, q.call("POST /v1/queues/{queue}/items/query/facets"), request)
}

// Facets says which keys the matches have, and the most frequent values of each key.
func (c Channels) Facets(ctx context.Context, request FacetsRequest) (*FacetsReply, error) {
	return facets(ctx, c.queue.client, c.queue.call("POST /v1/queues/{queue}/channels/query/facets"), request)
}

// Facets says which keys the matches have, and the most frequent values of each key.
func (d DeadLetters) Facets(ctx context.Context, request FacetsRequest) (*FacetsReply, error) {
	return facets(ctx, d.queue.client, d.queue.call("POST /v1/queues/{queue}/dead-letters/query/facets"), request)
}
