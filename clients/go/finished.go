package willow

import (
	"context"
	"errors"
	"iter"
)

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
