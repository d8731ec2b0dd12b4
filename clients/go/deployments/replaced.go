package deployments

import (
	"context"
	"errors"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
)

// `kubectl replace` and `kubectl rollout undo` remove the annotations of a turn, or bring back those of an earlier one. So their absence
// ends no turn: the [claim] has its lease token, and the status and the ReplicaSets show whether its rollout runs.

// liveToken returns the lease token for a running object, which may name another one than the known one, or none. It corrects the object.
func (r *rollouts) liveToken(
	ctx context.Context, object *unstructured.Unstructured, id willow.ID, known willow.LeaseToken,
) (willow.LeaseToken, error) {
	named := tokenOf(object, id)
	if named != "" && named == known {
		return named, nil
	}
	item, err := r.queue.GetItem(ctx, id)
	if errors.Is(err, willow.ErrItemNotFound) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	for _, token := range []willow.LeaseToken{checkpointOf(item).Token, known} {
		if token == "" || token == named {
			continue
		}
		// Willow refuses the token of an earlier attempt.
		lease := willow.Delivered{Item: id, LeaseToken: token}
		if err := extend(ctx, r.queue, lease); err == nil {
			r.nameLease(ctx, object, lease)
			return token, nil
		} else if !isRefusedByWillow(err) {
			return "", err
		}
	}
	return named, nil
}

// validToken returns the token that an object names after its rollout, unless an undo has brought that back and the known one still holds.
func (r *rollouts) validToken(ctx context.Context, id willow.ID, known, named willow.LeaseToken) (willow.LeaseToken, error) {
	if known == "" || named == "" || named == known {
		return named, nil
	}
	if err := extend(ctx, r.queue, willow.Delivered{Item: id, LeaseToken: known}); !isRefusedByWillow(err) {
		return known, err
	}
	return named, nil
}

// nameLease writes [Turn] into a running object. If that fails, the rollout still keeps its slot, and [turns] tries again.
func (r *rollouts) nameLease(ctx context.Context, object *unstructured.Unstructured, lease willow.Delivered) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	err := r.change(ctx, object.DeepCopy(), func(annotations map[string]string) {
		takeOver(object, annotations)
		annotations[Turn] = turnOf(lease)
	})
	if client.IgnoreNotFound(err) != nil && !isOutdated(err) && !processRefusals.say(ctx, err) {
		log.FromContext(ctx).Error(err, "cannot write the annotation "+Turn, "object", object.GetName())
	}
}

// takeOver makes the annotations of a turn those of this object. It drops what was copied from another one.
func takeOver(object client.Object, annotations map[string]string) {
	for _, name := range []string{Turn, Revision, usedBy, turnTemplate, turnAdmits, turnGeneration} {
		if own(object, name) == "" {
			delete(annotations, name)
		}
	}
	annotations[TurnFor] = string(object.GetUID())
}

// admission follows a turn until Kubernetes has used it.
type admission struct {
	turn, revision string
	// isOpen is whether the turn had no ReplicaSet when the object last named it.
	isOpen bool
	// lost is when the object stopped naming the open turn.
	lost time.Time
}

func admissionOf(released client.Object) *admission {
	return &admission{turn: own(released, Turn), revision: own(released, Revision), isOpen: hasUnusedTurn(released)}
}

// isInDoubt reports whether Kubernetes may be creating a ReplicaSet with annotations that the object has lost since.
func (a *admission) isInDoubt(object client.Object, doubtTime time.Duration) bool {
	if own(object, Turn) == a.turn && strings.TrimPrefix(own(object, Revision), withdrawn) == a.revision {
		a.isOpen = hasUnusedTurn(object) || withdrawnRevision(object) != ""
	} else if a.isOpen {
		a.isOpen, a.lost = false, time.Now()
	}
	refused := lastRefused(object)
	return time.Since(a.lost) < doubtTime && (refused == "" || refused == a.revision)
}
