package willow

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

// watchWait is how long a watch waits at the server.
const watchWait = 20 * time.Second

func (w *Worker) newWatcher() *workers.Watcher {
	return workers.NewWatcher(workers.WatchConfig{
		Poll: w.pollDeliveries, IsUnsupported: isUnsupported, Support: &w.queue.client.core.watchSupport, Log: w.log,
	})
}

// pollDeliveries makes one try of one watch. It returns the items whose deliveries have ended, with an error if cancelled.
func (w *Worker) pollDeliveries(ctx context.Context, deliveries []*workers.Delivery) (map[string]error, error) {
	request := WatchRequest{Wait: MillisOf(watchWait)}
	for _, delivery := range deliveries {
		request.Items = append(request.Items, Delivered{Item: ID(delivery.Item), LeaseToken: LeaseToken(delivery.LeaseToken)})
	}
	client := w.queue.client
	body, err := client.sendOnce(ctx, w.queue.watchCall(request), clock.Add(watchWait, client.attemptTimeout))
	if err != nil {
		return nil, err
	}
	reply, err := decode[WatchReply](client, body)
	if err != nil {
		return nil, err
	}
	ended := map[string]error{}
	for _, item := range reply.Ended {
		ended[string(item)] = nil
		if slices.Contains(reply.Cancelled, item) {
			ended[string(item)] = cancelledError()
		}
	}
	return ended, nil
}

// isUnsupported reports whether an error says that the server, or a proxy, does not know a call.
func isUnsupported(err error) bool {
	_, isUnexpected := errors.AsType[*ReplyError](err)
	return isUnexpected || errors.Is(err, ErrRouteNotFound) || errors.Is(err, ErrMethodNotAllowed)
}

// cancelledError ends the lease of cancelled work. No heartbeat follows, because it would let the next item begin beside this work.
func cancelledError() error {
	const title = "The work on the item was cancelled"
	return &Error{Code: ErrItemCancelled, Status: http.StatusConflict, Title: title, Detail: title}
}
