// Package tryout runs the controller for Deployments against the original control plane of Kubernetes: etcd, API server and
// controller manager, without containers. From the root of the repository:
//
//	cargo build && cargo xtask kubernetes
//
// Each row of [situations] is something that people or tools do. To add one, write a function that does the same with kubectl, and a
// row with what should happen, here and in docs/kubernetes/rollout-situations.md. Pods do not really run: see fakenode_test.go.
//
// Without this command, "go test" only compares the rows with this page.
package tryout
