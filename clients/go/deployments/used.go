package deployments

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// usedBy is the annotation that binds a turn to its ReplicaSet, as "REVISION/NAME". Kubernetes uses a number again if its ReplicaSet is
// deleted, so the policy then admits only this name.
const usedBy = "willow.dev/turn-used-by"

// namedReplicaSet finds the newest ReplicaSet in the message of a condition.
var namedReplicaSet = regexp.MustCompile(`^(?:ReplicaSet|Created new replica set|Found new replica set) "([^"]+)"`)

// openRevision returns [Revision], unless its turn is bound to a ReplicaSet.
func openRevision(object client.Object) string {
	revision := own(object, Revision)
	if strings.HasPrefix(own(object, usedBy), revision+"/") {
		return ""
	}
	return revision
}

// binding returns the value for [usedBy] if that is due. It has no name while a newer version waits already, or may do so behind a pause.
func binding(object client.Object) string {
	typed, isUnstructured := object.(*unstructured.Unstructured)
	revision, isOpen := own(object, Revision), openRevision(object) != ""
	// Without a revision, no turn needs a binding. An operator may own the annotations, and would remove it again and again.
	if !isUnstructured || !isQueued(object) || revision == "" && hasCompleted(typed) {
		return ""
	}
	message, _ := conditionOf(typed, "Progressing")["message"].(string)
	name := namedReplicaSet.FindStringSubmatch(message)
	admitted, err := strconv.Atoi(strings.TrimPrefix(revision, withdrawn))
	running := revisionNumber(object)
	if running > 0 && name != nil && (revision != strconv.Itoa(running) || mayBeBoundToOther(typed, name[1])) {
		// The admitted version was cancelled, or this one has needed no turn. It must be able to get a deleted ReplicaSet back.
		isCurrent := numberIn(typed, 0, "status", "observedGeneration") >= object.GetGeneration()
		if hasCompleted(typed) || admitted <= running && isCurrent {
			return strconv.Itoa(running) + "/" + name[1]
		}
		if admitted <= running {
			return ""
		}
	}
	if err != nil || strings.HasPrefix(revision, withdrawn) {
		return ""
	}
	if name != nil && (isOpen || own(object, usedBy) == revision+"/") {
		return revision + "/" + name[1]
	}
	if isOpen && (refusedRevision(object) != "" || hasNoticedPause(typed)) {
		return revision + "/"
	}
	return ""
}

// A usedTurn has the highest [Revision] that was seen with a [Turn]. After a revert, an unused turn is bound to the lower one that runs.
type usedTurn struct {
	turn     string
	revision int
}

func turnIn(object client.Object) usedTurn {
	revision, _ := strconv.Atoi(own(object, Revision))
	return usedTurn{own(object, Turn), revision}
}

// showsUse reports whether the last turn of an object has got its ReplicaSet. An undo and a deletion of that can remove every trace later.
func showsUse(object *unstructured.Unstructured) bool {
	admitted, _ := strconv.Atoi(own(object, Revision))
	message, _ := conditionOf(object, "Progressing")["message"].(string)
	return own(object, Turn) != "" && admitted > 0 && admitted <= revisionNumber(object) && namedReplicaSet.MatchString(message)
}

// mayBeBoundToOther reports whether the binding of a completed rollout names another ReplicaSet than the status, and is for another template.
func mayBeBoundToOther(object *unstructured.Unstructured, name string) bool {
	return hasCompleted(object) && !strings.HasSuffix(own(object, usedBy), "/"+name) && own(object, turnTemplate) != templateHash(object)
}

// errWouldRestart says that a mutating webhook changes the template at the next write, because it is newer than the last one.
var errWouldRestart = errors.New("an annotation would cause a rollout")

// bind lets the last turn of an object admit no other version, and notes the template that has used it.
func (r *rollouts) bind(ctx context.Context, object *unstructured.Unstructured) error {
	value := binding(object)
	if value == "" && own(object, Revision) == object.GetAnnotations()[revisionOf] && openRevision(object) == "" {
		// Only the hash is due. A rollback may have used the number of a turn, so check the name, too.
		value = own(object, usedBy)
	}
	revision, name, _ := strings.Cut(value, "/")
	// The hash may be that of a cancelled turn, or of an earlier version.
	needsHash := hasOldHash(object) || value != "" && (revision != own(object, Revision) || mayBeBoundToOther(object, name))
	if needsHash {
		// Kubernetes keeps the condition of the version before when it scales, and in a rollback that leaves no old pods.
		switch actual, err := r.currentReplicaSet(ctx, object); {
		case err != nil && !processRefusals.say(ctx, err):
			return err
		case err == nil && actual == "":
			return nil
		case err == nil && name != "":
			value = revision + "/" + actual
		}
	}
	edit := func(annotations map[string]string) {
		if needsHash {
			takeOver(object, annotations)
			annotations[turnTemplate] = templateHash(object)
		}
		if value != "" {
			annotations[usedBy], annotations[Revision] = value, revision
		}
	}
	// After an upgrade, this comes to Deployments that nobody has changed for long.
	if hasCompleted(object) {
		result := object.DeepCopy()
		if err := changeWith(ctx, client.NewDryRunClient(r.objects), result, edit); err != nil {
			return err
		}
		if templateHash(result) != templateHash(object) {
			return errWouldRestart
		}
	}
	return r.change(ctx, object, edit)
}

// errJustWritten says that somebody has undone a write, and that it is too early to repeat it.
var errJustWritten = errors.New("the same write was made a moment ago")

// throttled makes the same write at most once per [compareEvery]. This prevents a write loop with an operator that removes the
// annotations, or with a replica whose API server encodes the template differently.
func (r *rollouts) throttled(object *unstructured.Unstructured, name, value string, write func() error) error {
	key, version := [...]string{string(object.GetUID()), versionOf(object), name, value}, object.GetResourceVersion()
	if _, isRecent := r.written.Get(key); isRecent {
		return errJustWritten
	}
	err := write()
	if err == nil && object.GetResourceVersion() != version {
		r.written.Set(key, nil, compareEvery)
	}
	return err
}
