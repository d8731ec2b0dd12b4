package deployments

import (
	"context"
	"regexp"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// turnAdmits is the annotation that restricts a turn to one version, as "REVISION/NAME OF THE REPLICASET/HASH OF THE TEMPLATE". Without it,
// a version that is pushed before the ReplicaSet exists would get its number, and start even during a freeze.
//
// Only Kubernetes can compute the name, and its status has that of the first version that it has refused. So the name may need a correction.
const turnAdmits = "willow.dev/turn-admits"

// turnGeneration is the annotation with the generation at which a turn was granted. By it, the policy willow-queue-turns recognizes a
// manifest that was exported during a turn that has ended.
const turnGeneration = "willow.dev/turn-generation"

// askEvery is how long a start waits for its ReplicaSet before it suspects the name.
const askEvery = time.Second

// refusedReplicaSet finds the name in the message of a condition.
var refusedReplicaSet = regexp.MustCompile(`^Failed to create new replica set "([^"/]+)"`)

// refusedName is empty unless the status has the error of a ReplicaSet.
func refusedName(object *unstructured.Unstructured) string {
	message, _ := conditionOf(object, "Progressing")["message"].(string)
	if name := refusedReplicaSet.FindStringSubmatch(message); name != nil {
		return name[1]
	}
	return ""
}

// admitting returns the value for [turnAdmits].
func admitting(object *unstructured.Unstructured, revision string) string {
	if name := refusedName(object); name != "" {
		return revision + "/" + name + "/" + templateHash(object)
	}
	return ""
}

// admittedHash is that of the template that has had the last turn, if the object still says so.
func admittedHash(object client.Object) string {
	admits := own(object, turnAdmits)
	return admits[strings.LastIndex(admits, "/")+1:]
}

// compareWithTurn reports whether the open turn of an object names another ReplicaSet than its status, and whether it is for another template.
func compareWithTurn(object client.Object) (hasOtherName, hasOtherTemplate bool) {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	parts := strings.Split(own(object, turnAdmits), "/")
	if !isUnstructured || !isQueued(object) || len(parts) != 3 || parts[0] != openRevision(object) {
		return false, false
	}
	hasOtherName = (isRefusalOld(object) || lacksReplicaSet(object)) && refusedName(typed) != "" && refusedName(typed) != parts[1]
	return hasOtherName, (hasOtherName || hasUnusedTurn(object)) && templateHash(typed) != parts[2]
}

// missesItsTurn reports whether the policy refuses the ReplicaSet of an object although its turn is open.
func missesItsTurn(object client.Object) bool {
	hasOtherName, hasOtherTemplate := compareWithTurn(object)
	return hasOtherName || hasOtherTemplate
}

// correctTurn gives the version that has the turn its right name. A later version must wait for a turn of its own.
func (r *rollouts) correctTurn(ctx context.Context, object *unstructured.Unstructured) error {
	if _, hasOtherTemplate := compareWithTurn(object); hasOtherTemplate {
		r.withdraw(ctx, object)
		return nil
	}
	return r.change(ctx, object, func(annotations map[string]string) {
		annotations[turnAdmits] = admitting(object, own(object, Revision))
	})
}

// askForName lets Kubernetes name the ReplicaSet of the current template. If the API server refuses this, the turn admits any name.
func (r *rollouts) askForName(ctx context.Context, object *unstructured.Unstructured) error {
	if missesItsTurn(object) {
		// The status has the answer. Another change would conflict with [rollouts.correctTurn], each time if a webhook slows that down.
		return nil
	}
	err := r.askAgain(ctx, object)
	processRefusals.say(ctx, err)
	if !isRefusal(err) || isOutdated(err) || apierrors.IsTooManyRequests(err) || admittedHash(object) != templateHash(object) {
		return err
	}
	return r.change(ctx, object.DeepCopy(), func(annotations map[string]string) { delete(annotations, turnAdmits) })
}
