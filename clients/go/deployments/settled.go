package deployments

import (
	"context"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// The rollouts of other clusters need all of [regainTime], even if this controller starts within it. So the record has the last state of
// the queue in which that time was over.

// noticeTime is how long a running replica may take to notice that a state of the queue is a new queue.
const noticeTime = 15 * time.Second

func (r *restores) settledKey() string { return "_settled." + r.key() }

// stateOfQueue changes with each restore and each new queue. The id of a queue does not. Without an instance, it also changes with the settings.
func (r *rollouts) stateOfQueue(ctx context.Context) (string, error) {
	current, err := r.readState(ctx)
	if err != nil || current.queue == nil {
		return "no queue", err
	}
	if instance := current.instance(); instance != "" {
		return instance + ", " + current.restore, nil
	}
	return fmt.Sprintf("revision %d, %s", current.queue.Revision, current.restore), nil
}

// noticeEarlierLoss lets a controller that starts act as if it had seen the loss of the queue.
func (r *rollouts) noticeEarlierLoss(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, compareEvery)
	defer cancel()
	record, err := r.restores.fetchIfPossible(ctx)
	if err != nil {
		return err
	}
	settled, _, _ := unstructured.NestedString(record.Object, "data", r.restores.settledKey())
	if settled == "" {
		return nil
	}
	state, err := r.stateOfQueue(ctx)
	if err == nil && state != settled {
		r.places.noteReplaced()
	}
	return err
}

// noteSettled brings the record up to date.
func (k *keeper) noteSettled(ctx context.Context) error {
	if !k.restores.hasRecord() || !k.isSurveyed(ctx, 0) || k.isLossUnknown.Load() {
		return nil
	}
	state, err := k.stateOfQueue(ctx)
	if err != nil {
		return err
	}
	if state != k.state {
		k.state, k.stateSince = state, time.Now()
	}
	if state == k.storedState || k.isRegaining() || k.storedState != "" && time.Since(k.stateSince) < noticeTime {
		return nil
	}
	record, err := k.restores.fetch(ctx)
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	if stored, _, _ := unstructured.NestedString(record.Object, "data", k.restores.settledKey()); stored != state {
		if err := k.restores.store(ctx, record, map[string]string{k.restores.settledKey(): state}); err != nil {
			return err
		}
	}
	k.storedState = state
	return nil
}
