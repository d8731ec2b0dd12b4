package willow

import (
	"context"
	"errors"
	"iter"
)

// DeadLetters are the calls for the dead letters of one queue: items that have failed too often, or have expired.
type DeadLetters struct{ queue *Queue }

// DeadLetters returns the calls for the dead letters of the queue.
func (q *Queue) DeadLetters() DeadLetters { return DeadLetters{q} }

// Redrive moves dead letters back to their channels.
func (d DeadLetters) Redrive(ctx context.Context, request DeadLetterActionRequest) (*RedriveReply, error) {
	return deadLetterAction[RedriveReply](ctx, d, "POST /v1/queues/{queue}/dead-letters/redrive", request)
}

// Correct gives a dead letter other data, and moves it back to its channel. Its attempts count from 0 again.
func (d DeadLetters) Correct(ctx context.Context, item ID, request CorrectItemRequest) error {
	request.Data, request.DataBase64 = encodeData(request.Data, request.DataBase64)
	call := d.queue.call("POST /v1/queues/{queue}/dead-letters/{item}/correct", string(item)).json(request)
	_, err := change[struct{}](ctx, d.queue.client, call, request.RequestID)
	return err
}

// Purge removes dead letters.
func (d DeadLetters) Purge(ctx context.Context, request DeadLetterActionRequest) (*RemovedReply, error) {
	return deadLetterAction[RemovedReply](ctx, d, "POST /v1/queues/{queue}/dead-letters/purge", request)
}

func deadLetterAction[T any](
	ctx context.Context, d DeadLetters, operation string, request DeadLetterActionRequest,
) (*T, error) {
	if err := d.queue.client.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	return change[T](ctx, d.queue.client, d.queue.call(operation).json(request), request.RequestID)
}

// Query returns one page of the dead letters that match.
func (d DeadLetters) Query(ctx context.Context, search *Search, options ...QueryOption) (*Page[ItemInfo], error) {
	return page[ItemInfo](ctx, d.finder(options), search)
}

// All returns all dead letters that match.
func (d DeadLetters) All(ctx context.Context, search *Search, options ...QueryOption) iter.Seq2[ItemInfo, error] {
	return all[ItemInfo](ctx, d.finder(options), search)
}

func (d DeadLetters) finder(options []QueryOption) finder {
	return d.queue.finder("POST /v1/queues/{queue}/dead-letters/query", options...)
}

// History are the calls for what has ended in one queue lately.
type History struct{ queue *Queue }

// History returns the calls for what has ended in the queue lately.
func (q *Queue) History() History { return History{q} }

// Count counts the entries by the values of some keys.
func (h History) Count(ctx context.Context, request CountHistoryRequest) (*HistoryCounts, error) {
	if err := h.queue.client.resolve(ctx, &request.Query); err != nil {
		return nil, err
	}
	call := h.queue.call("POST /v1/queues/{queue}/history/count").json(request)
	return read[HistoryCounts](ctx, h.queue.client, call)
}

// Query returns one page of the entries that match.
func (h History) Query(ctx context.Context, search *Search) (*Page[HistoryEntry], error) {
	return page[HistoryEntry](ctx, h.finder(), search)
}

// All returns all entries that match.
func (h History) All(ctx context.Context, search *Search) iter.Seq2[HistoryEntry, error] {
	return all[HistoryEntry](ctx, h.finder(), search)
}

func (h History) finder() finder { return h.queue.finder("POST /v1/queues/{queue}/history/query") }

// FinishedItems are the calls for the items that a queue keeps for its KeepResults after their end.
type FinishedItems struct{ queue *Queue }

// FinishedItems returns the calls for the finished items of the queue.
func (q *Queue) FinishedItems() FinishedItems { return FinishedItems{q} }

// Get returns a finished item with its data, its output and its failed attempts.
func (f FinishedItems) Get(ctx context.Context, item ID) (*FinishedItem, error) {
	return read[FinishedItem](ctx, f.queue.client, f.queue.call("GET /v1/queues/{queue}/finished-items/{item}", string(item)))
}

// Rerun enqueues a new item with the same key values, data, costs and options.
func (f FinishedItems) Rerun(ctx context.Context, item ID) (*EnqueueReply, error) {
	call := f.queue.call("POST /v1/queues/{queue}/finished-items/{item}/rerun", string(item))
	return change[EnqueueReply](ctx, f.queue.client, call, "")
}

// Query returns one page of the finished items that match.
func (f FinishedItems) Query(ctx context.Context, search *Search, options ...QueryOption) (*Page[FinishedItem], error) {
	return page[FinishedItem](ctx, f.finder(options), search)
}

// All returns all finished items that match.
func (f FinishedItems) All(ctx context.Context, search *Search, options ...QueryOption) iter.Seq2[FinishedItem, error] {
	return all[FinishedItem](ctx, f.finder(options), search)
}

func (f FinishedItems) finder(options []QueryOption) finder {
	return f.queue.finder("POST /v1/queues/{queue}/finished-items/query", options...)
}

// Decode decodes the data of the item, like [ItemInfo.Decode].
func (i *FinishedItem) Decode(into any) error {
	if i.DataError != "" && i.Data == nil && i.DataBase64 == "" {
		return errors.New("the data of the item cannot be read: " + i.DataError)
	}
	return decodeData(i.Data, i.DataBase64, into)
}

// DecodeOutput decodes what the work has returned. If that was not stored, the error is an [OutputError].
func (i *FinishedItem) DecodeOutput(into any) error {
	return decodeOutput(i.Output, i.OutputError, into)
}
