package willow

import "context"

// ScrubStatus returns how far the nodes are with removing deleted data from their disks.
func (c Cluster) ScrubStatus(ctx context.Context) (*Scrub, error) {
	return sendIdempotent[Scrub](ctx, c.client, newCall("GET /v1/cluster/scrub"))
}

// StartScrub makes all nodes remove the deleted data of all spaces from their disks now. They have finished when Done
// of [Cluster.ScrubStatus] has reached Requested of this response.
func (c Cluster) StartScrub(ctx context.Context) (*Scrub, error) {
	return change[Scrub](ctx, c.client, newCall("POST /v1/cluster/scrub"), "")
}
