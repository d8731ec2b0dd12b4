package limits

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	// ready is the condition that says whether a limit is in force.
	ready = "Ready"
	// measureEvery is how often the objects are told how much is in use. More often would only keep the API server busy.
	measureEvery = time.Minute
)

// status is what people read. See manifests/crd.yaml.
type status struct {
	// ObservedGeneration is the version of the object that the condition is about. Flux reads it here.
	ObservedGeneration int64              `json:"observedGeneration,omitempty"`
	Used               string             `json:"used,omitempty"`
	Conditions         []metav1.Condition `json:"conditions,omitempty"`
}

// verdict says whether a limit is in force, and why not.
type verdict struct {
	isReady         bool
	reason, message string
}

// unchanged leaves the condition as it is.
var unchanged = verdict{}

func notReady(reason, format string, arguments ...any) verdict {
	return verdict{reason: reason, message: fmt.Sprintf(format, arguments...)}
}

func (w *wanted) verdictOf(rule *willow.Rule, wasThere bool) verdict {
	if rule.State != willow.RuleStateActive {
		return notReady("Counting", "Willow is still counting what is in use; until then, nothing is refused")
	}
	verdict := verdict{isReady: true, reason: "InForce", message: "in force"}
	if rule.Mode == willow.RuleModeShadow {
		verdict.message = "counts what it would refuse, and refuses nothing"
	}
	if wasThere {
		verdict.message += "; the rule was there before this object, and will stay when it goes"
	}
	verdict.message += warningAbout(w.rule.KeyValues)
	for _, name := range slices.Sorted(maps.Keys(w.overrides)) {
		if warning := warningAbout(w.overrides[name].KeyValues); !strings.Contains(verdict.message, noRollout) {
			verdict.message += warning
		}
	}
	return verdict
}

const noRollout = "matches no rollout"

// warningAbout says so if a name of Kubernetes, such as 701, is read as another type. Other work may have such keys, so they are not refused.
func warningAbout(keys willow.KV) string {
	for _, key := range []string{"cluster", "namespace", "name"} {
		switch value := keys[key].(type) {
		case int64, float64, bool:
			return fmt.Sprintf(`; %s=%v %s, because those have text there: write %[1]s="%[2]v"`, key, value, noRollout)
		}
	}
	return ""
}

// refusedBy explains what Willow has refused. Its advice names fields of the API, and objects have others.
func refusedBy(err error, refusal *willow.Error) verdict {
	before, _, _ := strings.Cut(err.Error(), string(refusal.Code))
	names := strings.NewReplacer("key_values", "keys", "per_ms", "per", "time_zone", "timeZone")
	return notReady("Refused", "%s%s", before, names.Replace(refusal.Detail))
}

// report writes the status of an object if it is different now.
func (k *keeper) report(ctx context.Context, object *unstructured.Unstructured, used string, verdict verdict) error {
	var status status
	if before, has := object.Object["status"].(map[string]any); has {
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(before, &status); err != nil {
			return fmt.Errorf("the status of the limit %s: %w", object.GetName(), err)
		}
	}
	status.Used = used
	if verdict != unchanged {
		condition := metav1.Condition{
			Type: ready, Status: metav1.ConditionFalse, Reason: verdict.reason, Message: verdict.message, ObservedGeneration: object.GetGeneration(),
		}
		if verdict.isReady {
			condition.Status = metav1.ConditionTrue
		}
		before := meta.FindStatusCondition(status.Conditions, ready)
		if !verdict.isReady && (before == nil || before.Message != verdict.message) {
			k.events.Eventf(object, nil, "Warning", verdict.reason, "Apply", "%s", verdict.message)
		}
		meta.SetStatusCondition(&status.Conditions, condition)
		status.ObservedGeneration = object.GetGeneration()
	}
	written, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&status)
	if err != nil {
		return err
	}
	changed := object.DeepCopy()
	changed.Object["status"] = written
	if equality.Semantic.DeepEqual(object.Object["status"], changed.Object["status"]) {
		return nil
	}
	err = k.objects.Status().Patch(ctx, changed, client.MergeFrom(object))
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("cannot write the status of the limit %s: %w", object.GetName(), err)
	}
	return nil
}

// reportAbsence tells new and changed objects why they are not reconciled. The limits of others are still in force.
func (k *keeper) reportAbsence(ctx context.Context, reason error) {
	objects, err := k.list(ctx)
	for i := range objects {
		observed, _, _ := unstructured.NestedInt64(objects[i].Object, "status", "observedGeneration")
		if observed != objects[i].GetGeneration() && err == nil {
			used, _, _ := unstructured.NestedString(objects[i].Object, "status", "used")
			verdict := notReady("Unavailable", "the controller cannot set it in Willow now, and tries again: %v", reason)
			err = k.report(ctx, &objects[i], used, verdict)
		}
	}
	if err != nil {
		log.FromContext(ctx).Error(err, "cannot say why limits are not in force")
	}
}

// usage is what is in use of each limit.
type usage struct {
	measuredAt time.Time
	// fullest has the largest part that is in use, by rule.
	fullest map[string]string
}

// measure looks how much is in use, with one call for all limits, and reports whether it did.
func (t *term) measure(ctx context.Context) (bool, error) {
	if len(t.record.entries) == 0 || t.now().Before(t.usage.measuredAt.Add(measureEvery)) {
		return false, nil
	}
	// The fullest come first.
	page, err := t.servers.Buckets().Query(ctx, &willow.Search{Limit: 1000})
	if err != nil {
		return false, err
	}
	t.usage = usage{measuredAt: t.now(), fullest: map[string]string{}}
	for _, bucket := range page.Items {
		if _, hasFuller := t.usage.fullest[bucket.RuleName]; !hasFuller {
			limit := bucket.Limit
			if bucket.Adaptive != nil {
				limit = willow.Limit(bucket.Adaptive.Limit)
			}
			t.usage.fullest[bucket.RuleName] = fmt.Sprintf("%d of %s", bucket.Used, limit)
		}
	}
	return true, nil
}

func (t *term) reportUsage(ctx context.Context) error {
	objects, err := t.list(ctx)
	if err != nil {
		return err
	}
	for i := range objects {
		if err := t.report(ctx, &objects[i], t.usage.fullest[objects[i].GetName()], unchanged); err != nil {
			return err
		}
	}
	return nil
}
