package willow

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/willow-project/willow/clients/go/internal/calls"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

const (
	// reportTimeout is how long a lost item waits for the response to a report.
	reportTimeout = 100 * time.Millisecond
	// maxOutput is how many bytes of JSON the work on an item can return.
	maxOutput = 1 << 20
	// maxOutputError is how many bytes are kept of the reason for a missing output.
	maxOutputError = 256
)

// Report shows people how far the work is, such as 40%, or a link to its log. Call it as often as you like: it never waits,
// and only the newest text is sent, about once a second.
func (i *Item) Report(progress string) {
	// Tests make items that no worker has taken.
	if i.reporter != nil {
		i.progress.Store(&progress)
		i.reporter.Report(progress)
	}
}

// SaveCheckpoint saves a state for the next attempt: anything that becomes JSON of at most 64 KiB. It returns when the state is
// stored. To save it after [ErrStopping], pass [context.WithoutCancel].
func (i *Item) SaveCheckpoint(ctx context.Context, state any) error {
	text, err := encode(state)
	if i.pushedTo != nil {
		i.pushedTo.warnOfCheckpoint()
	}
	// Tests make items that no worker has taken.
	if err != nil || i.queue == nil {
		return err
	}
	return i.extend(ctx, Settlement{Checkpoint: json.RawMessage(text), Progress: i.newestProgress()})
}

// DecodeCheckpoint decodes the last state that an earlier attempt has saved. If there is none, the value stays as it is.
func (d *Delivery) DecodeCheckpoint(into any) error {
	if d.Checkpoint == nil {
		return nil
	}
	return json.Unmarshal(d.Checkpoint, into)
}

func (i *Item) newestProgress() string {
	if progress := i.progress.Load(); progress != nil {
		return calls.Truncate(*progress)
	}
	return ""
}

// sendProgress reports how far the work on an item is. If this fails, the work goes on.
func (w *Worker) sendProgress(ctx context.Context, item *Item, progress string) {
	if err := item.extend(ctx, Settlement{Progress: calls.Truncate(progress)}); err != nil {
		w.log.Debug("willow: could not report progress", "item", item.Item, "error", err)
	}
}

// extend sends the progress or the checkpoint of running work.
func (i *Item) extend(ctx context.Context, update Settlement) error {
	if i.lease.IsCancelled() {
		// A report would end the delivery, like a heartbeat.
		return i.lease.Cause()
	}
	update.Item, update.LeaseToken, update.Action = i.Item, i.LeaseToken, SettleActionExtend
	reported := make(chan struct{})
	defer close(reported)
	i.reported.Store(&reported)
	reply, err := i.queue.Settle(ctx, SettleRequest{Items: []Settlement{update}})
	if err != nil {
		return err
	}
	for _, result := range reply.Results {
		if result.Error != nil {
			return result.Error
		}
		if result.Status == SettleStatusCancelled {
			// The server says this only once.
			i.lease.End(cancelledError())
			return i.lease.Cause()
		}
	}
	return nil
}

// waitForReport is for a heartbeat that has failed. If a report has just learned that the item was cancelled, the heartbeat only
// hears that the delivery has ended. The work should get the better reason.
func (i *Item) waitForReport(err error) {
	if reported := i.reported.Load(); reported != nil && !isTransient(err) && !errors.Is(err, ErrItemCancelled) {
		wait.For(*reported, reportTimeout)
	}
}

// output returns what the work on an item has returned, as JSON, or else why it cannot be stored. The item is done
// in both cases.
func (w *Worker) output(item *Item) (output any) {
	if item.Output == nil {
		return nil
	}
	defer func() {
		if cause := recover(); cause != nil {
			output = w.reportOutput(item, fmt.Errorf("panic: %v", cause))
		}
	}()
	text, err := encode(item.Output)
	text = bytes.TrimSpace(text)
	if err == nil && len(text) > maxOutput {
		err = fmt.Errorf("it has %d bytes of JSON, and can have %d; store more elsewhere, and return its address", len(text), maxOutput)
	}
	if err != nil {
		return w.reportOutput(item, err)
	}
	return json.RawMessage(text)
}

// An outputError is the output that tells the producer why the real one is missing.
type outputError struct {
	Reason string `json:"_willow_result_error"`
}

// reportOutput says why an output cannot be stored. The log gets this once, because it is probably so for all items.
func (w *Worker) reportOutput(item *Item, err error) outputError {
	w.lostOutput.Do(func() {
		w.log.Warn("willow: an item is done, but without its output", "item", item.Delivery.Item, "error", err)
	})
	reason := err.Error()
	return outputError{strings.ToValidUTF8(reason[:min(len(reason), maxOutputError)], "")}
}
