package willow

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"time"

	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

// The bounds of one request that adds members. Every server accepts 64 KiB.
const (
	chunkItems = 1000
	chunkBytes = 60 << 10
)

// ItemGroups are the calls for all item groups.
type ItemGroups struct{ client *Client }

// ItemGroups returns the calls for all item groups.
func (c *Client) ItemGroups() ItemGroups { return ItemGroups{c} }

// Query returns one page of the groups that match.
func (g ItemGroups) Query(ctx context.Context, search *Search) (*Page[ItemGroup], error) {
	return page[ItemGroup](ctx, g.finder(), search)
}

// All returns all groups that match.
func (g ItemGroups) All(ctx context.Context, search *Search) iter.Seq2[ItemGroup, error] {
	return all[ItemGroup](ctx, g.finder(), search)
}

func (g ItemGroups) finder() finder {
	return finder{client: g.client, operation: "POST /v1/item-groups/query"}
}

// An ItemGroupHandle has the calls for one item group: a fan-out across the queues of a space. It fills in the KeyValues of
// their requests.
type ItemGroupHandle struct {
	client    *Client
	keyValues KV
}

// ItemGroup returns the calls for the item group with these key values. It need not exist yet.
func (c *Client) ItemGroup(keyValues KV) *ItemGroupHandle {
	return &ItemGroupHandle{c, maps.Clone(keyValues)}
}

// KeyValues returns the key values of the group. An item waits for the group if they are the Group of an [Earlier].
func (g *ItemGroupHandle) KeyValues() KV { return maps.Clone(g.keyValues) }

// Create creates the group. If it exists with the same settings, this returns it.
func (g *ItemGroupHandle) Create(ctx context.Context, request CreateItemGroupRequest) (*ItemGroup, error) {
	request.KeyValues = g.keyValues
	return change[ItemGroup](ctx, g.client, newCall("POST /v1/item-groups").json(request), request.RequestID)
}

// Add enqueues any number of items as members, and returns the index after the last one. They are numbered from firstIndex,
// so a repeat of the same call adds nothing twice. Start with 0, and pass the result to add more. After an error, some items
// may have been added.
func (g *ItemGroupHandle) Add(ctx context.Context, queue string, firstIndex uint32, items iter.Seq[NewItem]) (uint32, error) {
	var chunk []NewItem
	next, size := firstIndex, 0
	for item := range items {
		item.Group, item.GroupIndex = g.keyValues, new(next)
		item.Data, item.DataBase64 = encodeData(item.Data, item.DataBase64)
		text, err := encode(item)
		if err == nil && (len(chunk) == chunkItems || size+len(text) > chunkBytes) {
			err = g.addChunk(ctx, queue, chunk)
			chunk, size = nil, 0
		}
		if err != nil {
			return firstIndex, err
		}
		chunk, size, next = append(chunk, item), size+len(text), next+1
	}
	if err := g.addChunk(ctx, queue, chunk); err != nil {
		return firstIndex, err
	}
	return next, nil
}

func (g *ItemGroupHandle) addChunk(ctx context.Context, queue string, chunk []NewItem) error {
	if len(chunk) == 0 {
		return nil
	}
	reply, err := g.client.Queue(queue).EnqueueBatch(ctx, EnqueueBatchRequest{Items: chunk})
	if err != nil {
		return err
	}
	for i, result := range reply.Results {
		if result.Error != nil {
			return fmt.Errorf("the item with the index %d: %w", *chunk[0].GroupIndex+uint32(i), refusalOf(result.Error))
		}
	}
	return nil
}

// Seal says that the group has all its members. It ends when they have.
func (g *ItemGroupHandle) Seal(ctx context.Context, request SealItemGroupRequest) (*ItemGroup, error) {
	request.KeyValues = g.keyValues
	return change[ItemGroup](ctx, g.client, newCall("POST /v1/item-groups/seal").json(request), request.RequestID)
}

// Get returns the state and the counts of the group.
func (g *ItemGroupHandle) Get(ctx context.Context) (*ItemGroup, error) { return g.get(ctx, 0) }

func (g *ItemGroupHandle) get(ctx context.Context, wait Millis) (*ItemGroup, error) {
	call := newCall("POST /v1/item-groups/get").json(GetItemGroupRequest{KeyValues: g.keyValues, Wait: wait}).waits(wait)
	call.IsQueued = wait > 0
	return sendIdempotent[ItemGroup](ctx, g.client, call)
}

// Wait waits until the group or ctx has ended. The State of the group says whether it has succeeded.
func (g *ItemGroupHandle) Wait(ctx context.Context) (*ItemGroup, error) {
	group, err := g.Get(ctx)
	if err != nil {
		return nil, err
	}
	var sent time.Time
	for group.State == ItemGroupStateOpen || group.State == ItemGroupStateRunning || group.State == ItemGroupStateCancelling {
		// A server that is about to stop may answer at once.
		_ = clock.Sleep(ctx, transport.MinWaitInterval-time.Since(sent))
		sent = time.Now()
		next, err := g.get(ctx, MillisOf(g.client.core.transport.WaitPart))
		if err == nil {
			group = next
		} else if ctx.Err() != nil || !Retryable(err) {
			return nil, fmt.Errorf("the item group was last %s, with %d of %d done: %w", group.State, group.Done, group.Total, err)
		}
	}
	return group, nil
}

// Results returns the members with their results, in the order of their indexes. The Limit of the request is only the page
// size. After an error, it ends.
func (g *ItemGroupHandle) Results(ctx context.Context, request ItemGroupResultsRequest) iter.Seq2[GroupMember, error] {
	return func(yield func(GroupMember, error) bool) {
		for next := request; ; {
			found, err := g.ResultsPage(ctx, next)
			if err != nil {
				yield(GroupMember{}, err)
				return
			}
			for _, member := range found.Items {
				if !yield(member, nil) {
					return
				}
			}
			if next.PageToken = found.NextPageToken; next.PageToken == "" {
				return
			}
		}
	}
}

// ResultsPage returns one page of the members.
func (g *ItemGroupHandle) ResultsPage(ctx context.Context, request ItemGroupResultsRequest) (*ItemGroupResults, error) {
	request.KeyValues = g.keyValues
	return sendIdempotent[ItemGroupResults](ctx, g.client, newCall("POST /v1/item-groups/results").json(request))
}

// Cancel cancels the unfinished members, and those that are added later.
func (g *ItemGroupHandle) Cancel(ctx context.Context) (*ItemGroup, error) {
	return g.act(ctx, "POST /v1/item-groups/cancel")
}

// Retry runs the failed and cancelled members again, and the items that have failed because of the group.
func (g *ItemGroupHandle) Retry(ctx context.Context) (*ItemGroup, error) {
	return g.act(ctx, "POST /v1/item-groups/retry")
}

// Delete deletes a group without unfinished members. Items that still wait for it fail.
func (g *ItemGroupHandle) Delete(ctx context.Context) (*ItemGroup, error) {
	return g.act(ctx, "POST /v1/item-groups/delete")
}

func (g *ItemGroupHandle) act(ctx context.Context, operation string) (*ItemGroup, error) {
	return change[ItemGroup](ctx, g.client, newCall(operation).json(ItemGroupRequest{KeyValues: g.keyValues}), "")
}

// DecodeOutput decodes what the work has returned. If that was not stored, the error is an [OutputError].
func (m *GroupMember) DecodeOutput(into any) error {
	return decodeOutput(m.Output, m.OutputError, into)
}

// EnqueueMap adds up to 1,000 members of a map. The server creates its item group, and with the last member seals it and adds
// the merge. A repeat adds only what is missing.
func (q *Queue) EnqueueMap(ctx context.Context, request EnqueueMapRequest) (*EnqueueMapReply, error) {
	request.Items = append([]NewItem{}, request.Items...)
	for i := range request.Items {
		item := &request.Items[i]
		item.Data, item.DataBase64 = encodeData(item.Data, item.DataBase64)
	}
	if request.Merge != nil {
		request.Merge = new(*request.Merge)
		item := &request.Merge.Item
		item.Data, item.DataBase64 = encodeData(item.Data, item.DataBase64)
	}
	return change[EnqueueMapReply](ctx, q.client, q.call("POST /v1/queues/{queue}/maps").json(request), request.RequestID)
}

// GetMap returns the item group of a merge or a member. For another item, the error is [ErrItemGroupNotFound].
func (q *Queue) GetMap(ctx context.Context, item ID) (*ItemGroup, error) {
	return read[ItemGroup](ctx, q.client, q.call("GET /v1/queues/{queue}/maps/{item}", string(item)))
}
