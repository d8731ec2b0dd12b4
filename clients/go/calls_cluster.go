package willow

import (
	"context"
	"strconv"
)

// Cluster are the calls for the cluster itself.
type Cluster struct{ client *Client }

// Cluster returns the calls for the cluster itself.
func (c *Client) Cluster() Cluster { return Cluster{c} }

// Get returns the nodes and groups of the cluster, as the answering node sees them.
func (c Cluster) Get(ctx context.Context) (*ClusterInfo, error) {
	return sendIdempotent[ClusterInfo](ctx, c.client, newCall("GET /v1/cluster"))
}

// RemoveNode removes a node from the cluster. The node may be down.
func (c Cluster) RemoveNode(ctx context.Context, node uint64) (*LeavingReply, error) {
	call := newCall("DELETE /v1/cluster/nodes/{node}", strconv.FormatUint(node, 10))
	return change[LeavingReply](ctx, c.client, call, "")
}

// TransferLeader makes a node the leader of a group. It returns when that node leads.
func (c Cluster) TransferLeader(ctx context.Context, group uint32, node uint64) (*LeaderReply, error) {
	call := newCall("POST /v1/cluster/groups/{group}/transfer-leader", strconv.FormatUint(uint64(group), 10))
	return change[LeaderReply](ctx, c.client, call.json(TransferLeaderRequest{Node: node}), "")
}

// RestartGroup restarts a group that has lost its majority for good, from its newest intact replica. Changes that this
// replica lacks are lost.
func (c Cluster) RestartGroup(ctx context.Context, group uint32) (*RestartedGroup, error) {
	call := newCall("POST /v1/cluster/groups/{group}/restart", strconv.FormatUint(uint64(group), 10))
	return change[RestartedGroup](ctx, c.client, call, "")
}

// Spaces are the calls about spaces. [Client.Space] chooses the space of all other calls.
type Spaces struct{ client *Client }

// Spaces returns the calls about spaces.
func (c *Client) Spaces() Spaces { return Spaces{c} }

// List returns all spaces by name.
func (s Spaces) List(ctx context.Context) (*SpaceList, error) {
	return sendIdempotent[SpaceList](ctx, s.client, newCall("GET /v1/spaces"))
}

// Page returns up to limit spaces by name. pageToken is the NextPageToken of the previous page, or empty for the first.
func (s Spaces) Page(ctx context.Context, limit int, pageToken string) (*SpaceList, error) {
	call := newCall("GET /v1/spaces").parameter("limit", strconv.Itoa(limit)).parameter("page_token", pageToken)
	return sendIdempotent[SpaceList](ctx, s.client, call)
}

// Create creates a space.
func (s Spaces) Create(ctx context.Context, request CreateSpaceRequest) (*Space, error) {
	return change[Space](ctx, s.client, newCall("POST /v1/spaces").json(request), request.RequestID)
}

// Get returns one space.
func (s Spaces) Get(ctx context.Context, space string) (*Space, error) {
	return sendIdempotent[Space](ctx, s.client, newCall("GET /v1/spaces/{space}", space))
}

// Update changes the settings of a space.
func (s Spaces) Update(ctx context.Context, space string, request PatchSpaceRequest) (*Space, error) {
	return change[Space](ctx, s.client, newCall("PATCH /v1/spaces/{space}", space).json(request), request.RequestID)
}

// Isolate gives a space nodes of its own, while it is used. This returns when the move is certain. The space has
// arrived when MovingTo is gone.
func (s Spaces) Isolate(ctx context.Context, space string, request IsolateSpaceRequest) (*Space, error) {
	call := newCall("POST /v1/spaces/{space}/isolate", space).json(request)
	return change[Space](ctx, s.client, call, request.RequestID)
}

// Erase starts or continues to erase everything in a space that has one key value. Repeat it with the ResumeToken of
// the response until that is empty.
func (s Spaces) Erase(ctx context.Context, space string, request EraseRequest) (*Erasure, error) {
	call := newCall("POST /v1/spaces/{space}/erase", space).json(request)
	return change[Erasure](ctx, s.client, call, request.RequestID)
}

// Delete deletes a space with everything in it.
func (s Spaces) Delete(ctx context.Context, space string) (*Space, error) {
	return change[Space](ctx, s.client, newCall("DELETE /v1/spaces/{space}", space), "")
}

// DeleteLost is like [Spaces.Delete], but also works if the nodes of the space are lost. If they work, and only cannot
// be reached, they may still serve callers of the deleted space for some time.
func (s Spaces) DeleteLost(ctx context.Context, space string) (*Space, error) {
	return change[Space](ctx, s.client, newCall("DELETE /v1/spaces/{space}", space).parameter("force", "true"), "")
}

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
