package deployments

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/grants"
)

// forbiddenPause is the time between two tries of a change that Kubernetes does not allow.
const forbiddenPause = 15 * time.Second

// sayMissingGrants logs the command that mends it if this controller lacks a permission in Willow. Once it has all, it goes on by itself.
func (r *rollouts) sayMissingGrants(ctx context.Context) {
	lock := maps.Clone(r.keys)
	lock["controller"] = r.queue.Name()
	var needs []grants.Need
	for _, permission := range []string{"items.take", "items.add", "queues.manage"} {
		needs = append(needs, grants.Need{
			CanRequest: willow.CanRequest{Permission: permission, Queue: r.queue.Name()},
			Grant:      "--allow worker,producer,queues.manage --queue " + r.queue.Name(),
		})
	}
	// If Willow is away, others say so.
	if cure, _ := grants.Cure(ctx, r.servers, append(needs, grants.LockNeed(lock))...); cure != "" {
		log.FromContext(ctx).Error(errors.New(cure), fmt.Sprintf("rollouts of the kind %s have to wait", r.kind.Kind))
	}
}

// notAllowed is what Kubernetes says if no role allows a call.
var notAllowed = regexp.MustCompile(`cannot (\w+) resource "([^"]+)" in API group "([^"]*)"`)

// errPausedAgain means that the controller has another identity than the one in manifests/pause.yaml.
var errPausedAgain = errors.New("the policy willow-hold-deployments does not know the identity of the controller, and keeps the object paused")

const pausedAgainCure = "write this identity into its condition not-by-the-controller, or replace the label " + Label +
	" by the annotation, as docs/kubernetes/rollouts.md says under Upgrade"

// refusals remembers what the log has said about missing permissions in Kubernetes.
type refusals struct{ said sync.Map }

// processRefusals is shared by the controllers of all kinds, because they have one identity and one log.
var processRefusals refusals

// say logs how to give this controller a permission that it lacks, once for each. It reports whether this is why a call has failed.
func (r *refusals) say(ctx context.Context, err error) bool {
	cure := cureOf(err)
	if cure == "" {
		return false
	}
	if _, isSaid := r.said.LoadOrStore(cure, true); !isSaid {
		log.FromContext(ctx).Error(err, cure)
	}
	return true
}

// cureOf says how to get the permission that a call lacks. It is empty if the call has not failed for this reason.
func cureOf(err error) string {
	if errors.Is(err, errPausedAgain) {
		return pausedAgainCure
	}
	if !apierrors.IsForbidden(err) {
		return ""
	}
	call := notAllowed.FindStringSubmatch(err.Error())
	if call == nil {
		// A webhook refuses this object.
		return ""
	}
	if call[2] == "configmaps" {
		// A ClusterRole would open all ConfigMaps.
		return "so that a restore of Willow is always noticed, install the chart of this controller again, or let a Role in its " +
			"namespace create, get and update the ConfigMap " + recordName
	}
	if call[2] == "namespaces" {
		return "so that another cluster with the same name is noticed, install the chart of this controller again, or let its ClusterRole " +
			"get the namespace kube-system"
	}
	rule := fmt.Sprintf("{apiGroups: ['%s'], resources: [%s], verbs: [%s]}", call[3], call[2], call[1])
	return "install the chart of this controller again, or add this rule to its ClusterRole: " + rule
}

// coversAll reports whether a permission applies to all resources. It is allowed even if it applies only to some.
func coversAll(reply *willow.CanReply) bool {
	isUnrestricted := func(grant willow.Grant) bool { return grant.Where == "" && len(grant.Queues) == 0 }
	return reply.Allowed && (len(reply.Grants) == 0 || slices.ContainsFunc(reply.Grants, isUnrestricted))
}
