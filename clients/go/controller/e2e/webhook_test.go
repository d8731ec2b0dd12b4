package e2e

import (
	"context"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/willow-project/willow/clients/go/deployments"
)

const (
	refusedNamespace = "refused"
	refusal          = "a webhook denies this rollout"
)

// managerWithWebhook stands in for an admission webhook that lets no rollout begin in [refusedNamespace].
type managerWithWebhook struct{ ctrl.Manager }

func (m managerWithWebhook) GetClient() client.Client {
	return clientWithWebhook{m.Manager.GetClient()}
}

type clientWithWebhook struct{ client.Client }

func (c clientWithWebhook) Patch(ctx context.Context, object client.Object, patch client.Patch, options ...client.PatchOption) error {
	if object.GetNamespace() == refusedNamespace && object.GetAnnotations()[deployments.Turn] != "" {
		return apierrors.NewBadRequest(refusal)
	}
	return c.Client.Patch(ctx, object, patch, options...)
}
