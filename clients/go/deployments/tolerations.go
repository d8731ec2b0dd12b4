package deployments

import (
	"fmt"
	"slices"
	"strings"

	"sigs.k8s.io/controller-runtime/pkg/client"

	willow "github.com/willow-project/willow/clients/go"
)

// Tolerate is the annotation with the taints that do not hold an object back, in the format of [ParseTolerations]. Limits still apply.
const Tolerate = "willow.dev/tolerate"

// ParseTolerations reads a list such as "frozen,window=night". A key alone tolerates every value of that taint.
func ParseTolerations(text string) ([]willow.Toleration, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	var tolerations []willow.Toleration
	for entry := range strings.SplitSeq(text, ",") {
		key, value, hasValue := strings.Cut(entry, "=")
		toleration := willow.Toleration{Key: strings.TrimSpace(key), Operator: willow.TolerationOperatorExists}
		if toleration.Key == "" {
			return nil, fmt.Errorf("%q has a toleration without a key; write KEY or KEY=VALUE, separated by commas", text)
		}
		if hasValue {
			toleration.Operator, toleration.Value = willow.TolerationOperatorEqual, strings.TrimSpace(value)
		}
		tolerations = append(tolerations, toleration)
	}
	return tolerations, nil
}

// tolerationsOf returns those of an object. The admission policy refuses an annotation that cannot be parsed.
func tolerationsOf(object client.Object) []willow.Toleration {
	tolerations, _ := ParseTolerations(object.GetAnnotations()[Tolerate])
	return tolerations
}

// tolerates reports whether one of the tolerations matches a taint.
func tolerates(tolerations []willow.Toleration, taint willow.Taint) bool {
	return slices.ContainsFunc(tolerations, func(toleration willow.Toleration) bool {
		if toleration.Operator == willow.TolerationOperatorExists {
			return toleration.Key == "" || toleration.Key == taint.Key
		}
		return toleration.Key == taint.Key && toleration.Value == taint.Value
	})
}

// withoutTolerated removes the taints that do not hold an object back from an explanation.
func withoutTolerated(explanation *willow.ItemExplanation, tolerations []willow.Toleration) {
	if explanation.Channel == nil {
		return
	}
	var reasons []willow.Reason
	for _, reason := range explanation.Channel.Reasons {
		reason.Taints = slices.DeleteFunc(reason.Taints, func(taint willow.Taint) bool { return tolerates(tolerations, taint) })
		if reason.Reason != willow.ReasonTainted || len(reason.Taints) > 0 {
			reasons = append(reasons, reason)
		}
	}
	explanation.Channel.Reasons = reasons
}

// allTolerations returns those of an object and of the controller.
func (r *rollouts) allTolerations(object client.Object) []willow.Toleration {
	return slices.Concat(r.tolerations, tolerationsOf(object))
}
