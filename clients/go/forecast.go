package willow

import "context"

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
