package willow

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/clock"
	"github.com/willow-project/willow/clients/go/internal/policy"
	"github.com/willow-project/willow/clients/go/internal/transport"
	"github.com/willow-project/willow/clients/go/internal/workers"
)

// The default and the longest snooze of a signal, as the server has them.
const (
	defaultSignalDelay Millis = 1000
	maxSignalDelay     Millis = 3_600_000
)

// A completion is how the work on an item has ended.
type completion struct {
	item       *Item
	settlement Settlement
	// Whether it stands in for a settlement that the server has refused.
	isFallback bool
}

// completionOf adds to a settlement what the work has reported.
func (w *Worker) completionOf(item *Item, settlement Settlement) *completion {
	settlement.Item, settlement.LeaseToken, settlement.Used = item.Item, item.LeaseToken, item.usage.total()
	if settlement.Action != SettleActionAck {
		settlement.Progress = item.newestProgress()
	}
	settlement.Logs = w.logsFor(item, settlement.Action)
	return &completion{item: item, settlement: settlement}
}

func (e *completion) Size() int {
	output, _ := e.settlement.Output.(json.RawMessage)
	missing, _ := e.settlement.Output.(outputError)
	texts := len(e.settlement.Reason) + len(missing.Reason) + len(e.settlement.Progress) + len(e.settlement.PauseKey) +
		len(e.settlement.InputSchema) + len(e.settlement.SignalRule)
	for unit := range e.settlement.Used {
		// This leaves 24 bytes for its amount.
		texts += len(unit) + 4
	}
	var logs []byte
	if e.settlement.Logs != "" {
		// An estimate would send most settlements with logs alone. Every string can be encoded.
		logs, _ = json.Marshal(e.settlement.Logs)
	}
	// JSON may need six bytes for one.
	return len(output) + len(logs) + 6*texts + min(6*len(e.settlement.Traceback), workers.MaxTraceback) + policy.SettleItemBytes
}

// A prefetcher settles the items of a running worker, and brings the next ones.
type prefetcher = workers.Prefetcher[*completion, taken]

func (w *Worker) newPrefetcher(run workerRun) *prefetcher {
	return workers.NewPrefetcher(workers.PrefetchConfig[*completion, taken]{
		Concurrency: w.concurrency, Prefetch: w.prefetch, Taking: run.taking,
		Settle: func(batch []*completion, wanted int) []taken {
			next := w.settle(run, batch, wanted)
			for _, end := range batch {
				end.item.lease.Stop()
			}
			return next
		},
		Release: func(item taken) { w.release(run, item.delivery) },
	})
}

// settle ends the work on items, and takes up to so many next ones with the same call.
func (w *Worker) settle(run workerRun, batch []*completion, wanted int) []taken {
	request := SettleRequest{RequestID: transport.NewUUID()}
	for _, end := range batch {
		request.Items = append(request.Items, end.settlement)
	}
	if wanted > 0 && run.taking.Err() == nil {
		request.Next = new(w.request)
		request.Next.Query = w.query.current.Load().search
		request.Next.MaxItems, request.Next.Prefetch = uint32(wanted), w.prefetch > 0
	}
	for {
		sent := clock.Now()
		reply, err := w.sendSettle(run, &request)
		if err == nil {
			return w.settled(run, batch, reply, sent)
		}
		isRefused := asRefusal(err) != nil && !Retryable(err)
		// A proxy may refuse a large call, and its reply has no error code of Willow.
		_, isFromProxy := errors.AsType[*ReplyError](err)
		only := &request.Items[0]
		if isRefused && len(batch) == 1 && only.Used != nil && (only.Output == nil || strings.Contains(asRefusal(err).Field, "used")) {
			w.log.Warn("willow: an item is settled without its usage", "item", only.Item, "error", err)
			only.Used, request.RequestID = nil, transport.NewUUID()
			continue
		}
		isTooLarge := isFromProxy && batch[0].Size() > policy.SettleMaxBytes
		if (isRefused || isTooLarge) && len(batch) == 1 && (only.Output != nil || only.GiveUp) {
			// An older server does not know this, or the output is nested too deeply. The work still counts.
			if _, isError := only.Output.(outputError); only.Output == nil || isError {
				only.Output, only.GiveUp = nil, false
			} else {
				only.Output = w.reportOutput(batch[0].item, err)
			}
			request.RequestID = transport.NewUUID()
			continue
		}
		// As long as a lease lasts, its result still counts when the server is back.
		isValid := func(end *completion) bool { return !end.item.ValidUntil().IsZero() }
		if Retryable(err) && slices.ContainsFunc(batch, isValid) && clock.Sleep(run.settling, workers.MinBackoff) == nil {
			continue
		}
		if request.Next != nil && !hadNoEffect(err) {
			w.cancelRequest(request.RequestID)
		}
		isInvalid := isRefused && slices.Contains([]int{http.StatusBadRequest, http.StatusUnprocessableEntity}, asRefusal(err).Status)
		switch {
		case (isRefused || isFromProxy) && len(batch) > 1, isInvalid && request.Next != nil:
			w.settleEach(run, batch)
		case isInvalid && !batch[0].isFallback:
			w.failRefused(run, batch[0], asRefusal(err))
		default:
			w.reportLost(batch, err)
		}
		return nil
	}
}

func (w *Worker) reportLost(batch []*completion, err error) {
	for _, end := range batch {
		if !end.item.lease.IsCancelled() {
			w.log.Warn("willow: the result of an item is lost, so it will be redelivered", "item", end.settlement.Item, "error", err)
		}
	}
}

// failRefused fails an attempt whose settlement the server will never accept. Otherwise, the item would keep its limits until
// its lease expires, and that would be its reason.
func (w *Worker) failRefused(run workerRun, refused *completion, refusal *Error) {
	w.logFor(refused.item).Warn("willow: the result of an item was refused, so the attempt has failed", "error", refusal)
	reason := fmt.Sprintf("the server refused the %s: %v", refused.settlement.Action, refusal)
	end := w.completionOf(refused.item, Settlement{Action: SettleActionNack, Reason: calls.Truncate(reason)})
	if end.isFallback = true; strings.Contains(refusal.Field, "used") {
		end.settlement.Used = nil
	}
	w.settle(run, []*completion{end}, 0)
}

// sendSettle sends a request. If an older server, or a cluster during an upgrade, may have rejected it for fields that the
// worker has added by itself, it removes them and sends it again. The request id stays, because an earlier attempt may have
// succeeded.
func (w *Worker) sendSettle(run workerRun, request *SettleRequest) (*SettleReply, error) {
	reply, err := w.queue.Settle(run.settling, *request)
	for err != nil && (w.removeSignals(request, err) || removeLogs(request, err) ||
		isTooOld(err) && (removeDiagnostics(request) || removeHints(request))) {
		reply, err = w.queue.Settle(run.settling, *request)
	}
	return reply, err
}

func isTooOld(err error) bool {
	return errors.Is(err, ErrInvalidField) || errors.Is(err, ErrChangePending)
}

// removeSignals turns signals into plain snoozes if the server does not know them, and reports whether there were any.
func (w *Worker) removeSignals(request *SettleRequest, err error) (hadAny bool) {
	if !refusesSignals(err) {
		return false
	}
	for i := range request.Items {
		if end := &request.Items[i]; end.Signal != "" {
			delay := min(*cmp.Or(end.RetryAfter, new(defaultSignalDelay)), maxSignalDelay)
			hadAny, end.Delay, end.Signal, end.RetryAfter, end.SignalRule = true, &delay, "", nil, ""
		}
	}
	if hadAny {
		w.ignoredSignal.Do(func() { w.log.Warn("willow: a signal only snoozes its item; upgrade the server", "error", err) })
	}
	return hadAny
}

// removeLogs clears Logs if a server or a proxy may have rejected the request for them, and reports whether any were set.
func removeLogs(request *SettleRequest, err error) (hadAny bool) {
	refusal := asRefusal(err)
	_, isFromProxy := errors.AsType[*ReplyError](err)
	// After any other rejection, each settlement is first sent alone.
	isRejectedAlone := (refusal != nil || isFromProxy) && !Retryable(err) && len(request.Items) == 1
	if !isTooOld(err) && !isRejectedAlone || refusal != nil && strings.HasSuffix(refusal.Field, "output") {
		return false
	}
	for i, end := range request.Items {
		hadAny, request.Items[i].Logs = hadAny || end.Logs != "", ""
	}
	return hadAny
}

// removeDiagnostics clears Traceback and Progress, and reports whether any was set.
func removeDiagnostics(request *SettleRequest) (hadAny bool) {
	for i, end := range request.Items {
		hadAny = hadAny || end.Traceback != "" || end.Progress != ""
		request.Items[i].Traceback, request.Items[i].Progress = "", ""
	}
	return hadAny
}

// removeHints clears Unstarted and Prefetch, and reports whether any was set.
func removeHints(request *SettleRequest) (hadHints bool) {
	if next := request.Next; next != nil {
		hadHints, next.Prefetch = next.Prefetch, false
	}
	for i, end := range request.Items {
		hadHints, request.Items[i].Unstarted = hadHints || end.Unstarted, false
	}
	return hadHints
}

// settleEach gives each result a call of its own, because another one, or the request for next items, may be what was refused.
func (w *Worker) settleEach(run workerRun, batch []*completion) {
	var requests sync.WaitGroup
	for _, end := range batch {
		requests.Go(func() { w.settle(run, []*completion{end}, 0) })
	}
	requests.Wait()
}

// settled deals with the results that did not count, and returns the next items.
func (w *Worker) settled(run workerRun, batch []*completion, reply *SettleReply, sent clock.Moment) []taken {
	for i, result := range reply.Results[:min(len(reply.Results), len(batch))] {
		switch end, refusal := batch[i], result.Error; {
		case result.SignalIgnored:
			w.ignoredSignal.Do(func() {
				w.logFor(end.item).Warn("willow: a signal only snoozes its item, because no adaptive limit applies; make a limit adaptive",
					"signal", end.settlement.Signal, "limit", end.settlement.SignalRule)
			})
		case refusal == nil, end.item.lease.IsCancelled(), end.item.lease.HasTimedOut():
			// No producer waits for the result of a cancelled or timed-out attempt, and its delivery may have ended already.
		case slices.Contains([]Code{ErrStaleLease, ErrItemNotFound, ErrItemCancelled}, refusal.Code):
			w.log.Warn("willow: the result of an item came too late", "item", result.Item, "error", refusal)
		case refusal.Retryable || end.isFallback:
			w.reportLost(batch[i:i+1], refusal)
		default:
			w.failRefused(run, end, refusal)
		}
	}
	next := make([]taken, len(reply.Next))
	for i, delivery := range reply.Next {
		next[i] = taken{delivery: delivery, sent: sent}
	}
	return next
}

// release returns an item whose work has not started. It costs neither an attempt nor quota.
func (w *Worker) release(run workerRun, delivery Delivery) {
	unstarted := Settlement{Item: delivery.Item, LeaseToken: delivery.LeaseToken, Action: SettleActionRelease, Unstarted: true}
	if _, err := w.sendSettle(run, &SettleRequest{Items: []Settlement{unstarted}}); err != nil {
		w.log.Debug("willow: could not release an item; its lease will expire", "error", err)
	}
}
