// Package pod says where in Kubernetes a controller runs.
package pod

import (
	"cmp"
	"os"
	"strings"
)

// namespaceFile is where Kubernetes tells a pod its namespace.
const namespaceFile = "/var/run/secrets/kubernetes.io/serviceaccount/namespace"

// Namespace returns that of this pod, or willow-system outside of a pod.
func Namespace() string {
	text, _ := os.ReadFile(namespaceFile)
	return cmp.Or(strings.TrimSpace(string(text)), "willow-system")
}
