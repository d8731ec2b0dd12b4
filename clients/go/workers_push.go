package willow

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/workers"
)

// maxPushBytes bounds what a handler reads before it knows the sender.
const maxPushBytes = 16 << 20

// PushOptions are the settings of a [PushHandler]. Set either Secrets or AllowUnsigned.
type PushOptions struct {
	// Lines of the --secret-file, each of the form whsec_BASE64. A request needs a signature by any of them, which allows rotation.
	Secrets []string
	// Runs every request that reaches the handler. Use it only if something else authenticates them.
	AllowUnsigned bool
	// The default is [slog.Default].
	Logger *slog.Logger
}

// PushHandler returns a receiver for `willow item work QUEUE --url URL`, which needs no connection to a server. It verifies the
// signature of each request, calls the function as a [Worker] does, and responds with the outcome.
//
// The context of the function ends with the request, or at the item's MaxRuntime. The sender has the lease, so progress,
// checkpoints and logs do not reach the server. [AgainIn] and [ErrRelease] snooze the item.
func PushHandler(work func(ctx context.Context, queue string, item *Item) error, options PushOptions) (http.Handler, error) {
	if options.AllowUnsigned == (len(options.Secrets) > 0) {
		return nil, errors.New("a push handler needs either Secrets, or AllowUnsigned if something else authenticates its requests")
	}
	keys, err := workers.ParseSecrets(options.Secrets)
	if err != nil {
		return nil, err
	}
	return &pushHandler{work: work, keys: keys, log: cmp.Or(options.Logger, slog.Default())}, nil
}

type pushHandler struct {
	work func(ctx context.Context, queue string, item *Item) error
	// Nil if requests need no signature.
	keys workers.SigningKeys
	log  *slog.Logger
	// So that it reports only once that a checkpoint is not saved.
	lostCheckpoint sync.Once
}

// A pushedDelivery is the body of a request.
type pushedDelivery struct {
	Delivery
	Queue        string `json:"queue"`
	FencingToken uint64 `json:"fencing_token"`
}

func (h *pushHandler) ServeHTTP(response http.ResponseWriter, request *http.Request) {
	pushed, status, err := h.receive(response, request)
	if err != nil {
		http.Error(response, err.Error(), status)
		return
	}
	item := &Item{Delivery: pushed.Delivery, pushedTo: h}
	// The function finds the fencing token where it is in a worker.
	item.LeaseToken = LeaseToken(fmt.Sprintf("%d-pushed", pushed.FencingToken))
	settlement := h.workOn(request.Context(), pushed.Queue, item)
	if used := item.usage.total(); len(used) > 0 {
		response.Header().Set("Willow-Used", usageHeader(used))
	}
	respondWith(response, settlement)
}

// receive returns the delivery of a request, or the status and the reason of its refusal.
func (h *pushHandler) receive(response http.ResponseWriter, request *http.Request) (pushed pushedDelivery, status int, _ error) {
	if request.Method != http.MethodPost {
		response.Header().Set("Allow", http.MethodPost)
		return pushed, http.StatusMethodNotAllowed, errors.New("this URL takes only POST requests of `willow item work --url`")
	}
	body, err := io.ReadAll(http.MaxBytesReader(response, request.Body, maxPushBytes))
	if tooLarge, isTooLarge := errors.AsType[*http.MaxBytesError](err); isTooLarge {
		return pushed, http.StatusRequestEntityTooLarge, fmt.Errorf("the body has more than %d bytes; enqueue less data", tooLarge.Limit)
	} else if err != nil {
		return pushed, http.StatusBadRequest, fmt.Errorf("reading the body: %w", err)
	}
	if h.keys != nil {
		if err := h.keys.Verify(request.Header, body, time.Now()); err != nil {
			return pushed, http.StatusUnauthorized, err
		}
	}
	if err = json.Unmarshal(body, &pushed); err == nil && (pushed.Item == "" || pushed.Queue == "") {
		err = errors.New("it lacks the item or the queue")
	}
	if err != nil {
		return pushed, http.StatusBadRequest, fmt.Errorf("the body is not a delivery of `willow item work --url`: %w", err)
	}
	return pushed, http.StatusOK, nil
}

// workOn is [Worker.workOn] for an item without a lease.
func (h *pushHandler) workOn(ctx context.Context, queue string, item *Item) (settlement Settlement) {
	worker := &Worker{log: h.log.With("queue", queue), keepLogs: KeepLogsNone}
	ctx, cancel := context.WithCancel(workers.WithLogs(ctx, worker.newLogs(item, 1)))
	defer cancel()
	if item.TimeoutIn != nil {
		var stop context.CancelFunc
		ctx, stop = context.WithTimeoutCause(ctx, item.TimeoutIn.Duration(), ErrMaxRuntime)
		defer stop()
	}
	item.reporter = &workers.Reporter{Working: ctx, Send: func(context.Context, string) {}}
	defer func() {
		if cause := recover(); cause != nil {
			settlement = crashed(worker.logFor(item), cause)
		}
	}()
	err := h.work(ctx, queue, item)
	if errors.Is(context.Cause(ctx), ErrMaxRuntime) {
		return worker.timedOut(item)
	}
	// A cancelled request is no interruption: a platform that always ends it early would otherwise retry the item for ever.
	return worker.outcomeOf(item, err, false)
}

// respondWith uses 2xx only for an ack, so that no item is lost if a proxy drops the headers.
func respondWith(response http.ResponseWriter, end Settlement) {
	header := response.Header()
	switch {
	case end.Action == SettleActionAck && end.AgainIn == nil:
		if end.Output != nil {
			header.Set("Content-Type", "application/json")
			// The output is valid JSON. If the sender is gone, it delivers the item again.
			body, _ := encode(end.Output)
			_, _ = response.Write(bytes.TrimSpace(body))
		}
	case end.Signal != "":
		header.Set("Willow-Signal", string(end.Signal))
		setSeconds(header, "Retry-After", end.RetryAfter)
		if end.SignalRule != "" {
			header.Set("Willow-Signal-Rule", url.PathEscape(end.SignalRule))
		}
		http.Error(response, "a downstream service is "+string(end.Signal), http.StatusServiceUnavailable)
	case end.Action == SettleActionDecline:
		header.Set("Willow-Decline", "true")
		if end.InputSchema != "" {
			header.Set("Willow-Input-Schema", end.InputSchema)
		}
		http.Error(response, end.Reason, http.StatusConflict)
	case end.Action == SettleActionNack:
		if end.GiveUp {
			header.Set("Willow-Give-Up", "true")
		}
		setSeconds(header, "Retry-After", end.Delay)
		http.Error(response, failureText(end), http.StatusInternalServerError)
	default:
		if end.PauseKey != "" {
			header.Set("Willow-Pause-Key", url.PathEscape(end.PauseKey))
		}
		setSeconds(header, "Willow-Snooze", cmp.Or(end.Delay, end.AgainIn, new(Millis(0))))
		http.Error(response, "the item is snoozed", http.StatusConflict)
	}
}

func (h *pushHandler) warnOfCheckpoint() {
	h.lostCheckpoint.Do(func() {
		h.log.Warn("willow: a pushed item cannot save checkpoints, so each attempt starts anew; run it in a worker")
	})
}

// failureText has the reason in its first line, followed by the traceback.
func failureText(end Settlement) string {
	if strings.HasPrefix(end.Traceback, end.Reason) {
		return end.Traceback
	}
	return strings.TrimSpace(end.Reason + "\n\n" + end.Traceback)
}

func setSeconds(header http.Header, name string, delay *Millis) {
	if delay != nil {
		header.Set(name, strconv.FormatFloat(float64(*delay)/1000, 'f', -1, 64))
	}
}

func usageHeader(used Costs) string {
	var pairs []string
	for _, unit := range slices.Sorted(maps.Keys(used)) {
		pairs = append(pairs, fmt.Sprintf("%s=%d", unit, used[unit]))
	}
	return strings.Join(pairs, ", ")
}
