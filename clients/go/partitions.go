package willow

import (
	"context"
	"strconv"
)

// Partitions are the calls for the partitions of the client's space.
type Partitions struct{ client *Client }

// Partitions returns the calls for the partitions of the client's space.
func (c *Client) Partitions() Partitions { return Partitions{c} }

// Get returns the partition map. It is empty if the space is not partitioned.
func (p Partitions) Get(ctx context.Context) (*PartitionMap, error) {
	return read[PartitionMap](ctx, p.client, newCall("GET /v1/partitions"))
}

// Set partitions the space, or raises the number of its partitions. This cannot be undone. The values have moved when
// Scaling is gone.
func (p Partitions) Set(ctx context.Context, request SetPartitionsRequest) (*PartitionMap, error) {
	return change[PartitionMap](ctx, p.client, newCall("PUT /v1/partitions").json(request), request.RequestID)
}

// Isolate gives one value of the partition key a partition and a Raft group of its own.
func (p Partitions) Isolate(ctx context.Context, request IsolateValueRequest) (*PartitionMap, error) {
	return change[PartitionMap](ctx, p.client, newCall("POST /v1/partitions/isolate").json(request), request.RequestID)
}

// Rejoin returns an isolated value to its hash partition.
func (p Partitions) Rejoin(ctx context.Context, request RejoinValueRequest) (*PartitionMap, error) {
	return change[PartitionMap](ctx, p.client, newCall("POST /v1/partitions/rejoin").json(request), request.RequestID)
}

// Top returns up to limit values with the most writes and the largest backlogs.
func (p Partitions) Top(ctx context.Context, limit int) (*TopValues, error) {
	return sendIdempotent[TopValues](ctx, p.client, newCall("GET /v1/partitions/top").parameter("limit", strconv.Itoa(limit)))
}
