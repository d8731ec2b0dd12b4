// Package checks tests the Go client as a whole: its API against a baseline, and the order of its layers. It is a module of
// its own, so that programs that use the client do not depend on apidiff.
//
// # The baseline
//
// The folder testdata has the declarations of the published packages at one commit, as Go source without bodies. Unlike export
// data, this does not depend on the version of Go. The modules for Kubernetes are left out, because they take minutes to compile.
//
// Never edit the baseline to make a test pass. After a release, record a new one in this folder:
//
//	old=$(mktemp -d)
//	git -C ../../../.. archive COMMIT clients/go | tar -x -C "$old"
//	go test -run TestTheAPIIsCompatible . -record "$old/clients/go" -commit COMMIT
package checks
