package deployments

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
)

func TestAMissingRuleIsLoggedOnce(t *testing.T) {
	var output bytes.Buffer
	ctx := log.IntoContext(t.Context(), zap.New(zap.WriteTo(&output)))
	deployments := schema.GroupResource{Group: "apps", Resource: "deployments"}
	refuse := func(name, call string) error {
		return apierrors.NewForbidden(deployments, name, errors.New(`User "system:serviceaccount:a:b" cannot `+call+` in API group "apps" in the namespace "shop"`))
	}
	var refusals refusals
	for err, want := range map[error]bool{
		refuse("web", `patch resource "deployments"`):                          true,
		refuse("api", `patch resource "deployments"`):                          true,
		refuse("web", `patch resource "deployments/status"`):                   true,
		apierrors.NewForbidden(deployments, "web", errors.New("by a webhook")): false,
		apierrors.NewNotFound(deployments, "web"):                              false,
		nil: false,
	} {
		if refusals.say(ctx, err) != want {
			t.Errorf("%v: not %t", err, want)
		}
	}
	if lines := strings.Count(output.String(), "\n"); lines != 2 {
		t.Errorf("%d lines:\n%s", lines, output.String())
	}
	if rule := "{apiGroups: ['apps'], resources: [deployments/status], verbs: [patch]}"; !strings.Contains(output.String(), rule) {
		t.Errorf("the rule is not in the log:\n%s", output.String())
	}
}

// pausesAgain does what the policy of earlier releases does with changes by every user but the controller.
type pausesAgain struct{ client.Client }

func (p pausesAgain) Patch(ctx context.Context, object client.Object, patch client.Patch, options ...client.PatchOption) error {
	object.SetAnnotations(map[string]string{Held: "true"})
	return p.Client.Patch(ctx, object, patch, options...)
}

func TestAPolicyThatDoesNotKnowTheControllerIsNamedOnce(t *testing.T) {
	var output bytes.Buffer
	ctx := log.IntoContext(t.Context(), zap.New(zap.WriteTo(&output)))
	r := newRollouts(t, held("uid", 1))
	r.objects = pausesAgain{r.objects}
	before := r.get(t).GetResourceVersion()
	for range 2 {
		if result, err := r.Reconcile(ctx, request); err != nil || result.RequeueAfter != forbiddenPause {
			t.Errorf("%+v, %v", result, err)
		}
	}
	if r.get(t).GetResourceVersion() != before {
		t.Error("the object was changed, and so would get its next turn at once")
	}
	if strings.Count(output.String(), pausedAgainCure) != 1 {
		t.Errorf("the cure is not in the log once:\n%s", output.String())
	}
	if event := <-r.events.(*events.FakeRecorder).Events; !strings.Contains(event, pausedAgainCure) {
		t.Errorf("the event has no cure: %s", event)
	}
}
