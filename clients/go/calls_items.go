package willow

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"iter"
	"slices"
	"time"

	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

// Enqueue adds an item, or updates a waiting one.
func (q *Queue) Enqueue(ctx context.Context, request EnqueueRequest) (*EnqueueReply, error) {
	request.Data, request.DataBase64 = encodeData(request.Data, request.DataBase64)
	return change[EnqueueReply](ctx, q.client, q.call("POST /v1/queues/{queue}/items").json(request), request.RequestID)
}

// EnqueueBatch adds several items. Each has its own result.
func (q *Queue) EnqueueBatch(ctx context.Context, request EnqueueBatchRequest) (*EnqueueBatchReply, error) {
	request.Items = slices.Clone(request.Items)
	for i := range request.Items {
		item := &request.Items[i]
		item.Data, item.DataBase64 = encodeData(item.Data, item.DataBase64)
	}
	call := q.call("POST /v1/queues/{queue}/items/batch").json(request)
	return change[EnqueueBatchReply](ctx, q.client, call, request.RequestID)
}

// ResolveSources says which items of a source were added, and closes the positions of the others.
func (q *Queue) ResolveSources(ctx context.Context, request ResolveSourcesRequest) (*ResolveSourcesReply, error) {
	call := q.call("POST /v1/queues/{queue}/sources/resolve").json(request)
	return change[ResolveSourcesReply](ctx, q.client, call, request.RequestID)
}

// Dequeue takes items. The response is empty if there is none within request.Wait. A [Worker] is simpler.
//
// If ctx ends while you wait, the items that you may have been given return to the queue at once.
func (q *Queue) Dequeue(ctx context.Context, request DequeueRequest) (*DequeueReply, error) {
	if err := q.client.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	call := q.call("POST /v1/queues/{queue}/dequeue").json(request).waits(request.Wait)
	if request.BatchWait != nil {
		call.Wait = clock.Add(call.Wait, request.BatchWait.Duration())
	}
	return change[DequeueReply](ctx, q.client, call, request.RequestID)
}

// Settle settles several deliveries, and takes the next items in the same call. It never waits for them.
func (q *Queue) Settle(ctx context.Context, request SettleRequest) (*SettleReply, error) {
	if request.Next != nil {
		next := *request.Next
		if err := q.client.resolve(ctx, &next.Query); err != nil {
			return nil, err
		}
		request.Next = &next
	}
	call := q.call("POST /v1/queues/{queue}/settle").json(request)
	// Otherwise, there is nothing to give back.
	call.isGrant = request.Next != nil
	return change[SettleReply](ctx, q.client, call, request.RequestID)
}

// Ack says that the work on an item is done.
func (q *Queue) Ack(ctx context.Context, item ID, request LeaseRequest) error {
	call := q.call("POST /v1/queues/{queue}/items/{item}/ack", string(item)).json(request)
	_, err := change[struct{}](ctx, q.client, call, request.RequestID)
	return err
}

// AckBatch says that the work on several items is done. Each has its own result.
func (q *Queue) AckBatch(ctx context.Context, request AckBatchRequest) (*AckBatchReply, error) {
	return change[AckBatchReply](ctx, q.client, q.call("POST /v1/queues/{queue}/items/ack").json(request), request.RequestID)
}

// Nack reports that the work on an item has failed.
func (q *Queue) Nack(ctx context.Context, item ID, request NackRequest) (*NackReply, error) {
	call := q.call("POST /v1/queues/{queue}/items/{item}/nack", string(item)).json(request)
	return change[NackReply](ctx, q.client, call, request.RequestID)
}

// Release returns an item to the queue without counting a failed attempt.
func (q *Queue) Release(ctx context.Context, item ID, request LeaseRequest) error {
	call := q.call("POST /v1/queues/{queue}/items/{item}/release", string(item)).json(request)
	_, err := change[struct{}](ctx, q.client, call, request.RequestID)
	return err
}

// Extend renews the lease of an item.
func (q *Queue) Extend(ctx context.Context, item ID, request ExtendRequest) (*RenewedReply, error) {
	call := q.call("POST /v1/queues/{queue}/items/{item}/extend", string(item)).json(request)
	return change[RenewedReply](ctx, q.client, call, request.RequestID)
}

// GetItem returns one item, live or dead.
func (q *Queue) GetItem(ctx context.Context, item ID) (*ItemInfo, error) {
	return read[ItemInfo](ctx, q.client, q.call("GET /v1/queues/{queue}/items/{item}", string(item)))
}

// ExplainItem says why no worker has started an item yet, and how many items are delivered before it.
func (q *Queue) ExplainItem(ctx context.Context, item ID) (*ItemExplanation, error) {
	return read[ItemExplanation](ctx, q.client, q.call("GET /v1/queues/{queue}/items/{item}/explain", string(item)))
}

// CancelItem removes an item. If a consumer works on it, the consumer is told to stop.
func (q *Queue) CancelItem(ctx context.Context, item ID) (*CancelItemReply, error) {
	return change[CancelItemReply](ctx, q.client, q.call("DELETE /v1/queues/{queue}/items/{item}", string(item)), "")
}

// Query returns one page of the items that match.
func (q *Queue) Query(ctx context.Context, search *Search, options ...QueryOption) (*Page[ItemInfo], error) {
	return page[ItemInfo](ctx, q.finder("POST /v1/queues/{queue}/items/query", options...), search)
}

// Items returns all items that match.
func (q *Queue) Items(ctx context.Context, search *Search, options ...QueryOption) iter.Seq2[ItemInfo, error] {
	return all[ItemInfo](ctx, q.finder("POST /v1/queues/{queue}/items/query", options...), search)
}

// Decode decodes the data of the item, which must be JSON. Into a *[]byte, it copies other data as it is.
func (d *Delivery) Decode(into any) error { return decodeData(d.Data, d.DataBase64, into) }

// Bytes returns the data of the item, whatever it is. For a []byte that was enqueued, these are the same bytes.
func (d *Delivery) Bytes() ([]byte, error) { return dataBytes(d.Data, d.DataBase64) }

// Decode decodes the data of the item, which must be JSON. Into a *[]byte, it copies other data as it is. Queries include
// the data only with [WithData].
func (i *ItemInfo) Decode(into any) error { return decodeData(i.Data, i.DataBase64, into) }

// Bytes returns the data of the item, whatever it is. For a []byte that was enqueued, these are the same bytes. Queries
// include the data only with [WithData].
func (i *ItemInfo) Bytes() ([]byte, error) { return dataBytes(i.Data, i.DataBase64) }

// encodeData returns the fields for the data of an item. Bytes stay as they are, while JSON would make a text of them.
func encodeData(data any, inBase64 string) (any, string) {
	if bytes, isBytes := data.([]byte); isBytes && inBase64 == "" {
		return nil, base64.StdEncoding.EncodeToString(bytes)
	}
	return data, inBase64
}

func decodeData(data json.RawMessage, inBase64 string, into any) error {
	if data != nil {
		return json.Unmarshal(data, into)
	}
	bytes, err := dataBytes(nil, inBase64)
	if err != nil {
		return err
	}
	if raw, isBytes := into.(*[]byte); isBytes && inBase64 != "" {
		*raw = bytes
		return nil
	}
	return json.Unmarshal(bytes, into)
}

func dataBytes(data json.RawMessage, inBase64 string) ([]byte, error) {
	if data != nil {
		return data, nil
	}
	return base64.StdEncoding.DecodeString(inBase64)
}

// WatchDeliveries waits until one of the deliveries is cancelled or no longer valid, for at most request.Wait. It changes
// nothing. Cancelled items count under the limits until you extend or settle them, so release them when their work has stopped. A
// [Worker] does all this by itself.
func (q *Queue) WatchDeliveries(ctx context.Context, request WatchRequest) (*WatchReply, error) {
	for wait, began := request.Wait.Duration(), clock.Now(); ; {
		left := max(wait-began.Age(), 0)
		request.Wait = MillisOf(min(left, q.client.core.transport.WaitPart))
		sent := time.Now()
		reply, err := sendIdempotent[WatchReply](ctx, q.client, q.watchCall(request).waits(request.Wait))
		if err != nil || len(reply.Ended) > 0 || left <= q.client.core.transport.WaitPart {
			return reply, err
		}
		// A server that is about to stop may answer at once.
		_ = clock.Sleep(ctx, transport.MinWaitInterval-time.Since(sent))
	}
}

func (q *Queue) watchCall(request WatchRequest) *call {
	return q.call("POST /v1/queues/{queue}/deliveries/watch").json(request)
}
