// Package checks tests the Go client as a whole: its API against its baselines, and the order of its layers. It is a module of
// its own, so that programs that use the client do not depend on apidiff.
//
// # The baselines
//
// The folder testdata has the declarations of the published packages at each release, as Go source without bodies. Unlike export
// data, this does not depend on the version of Go. The modules for Kubernetes are left out, because they take minutes to compile.
//
// Never edit a baseline to make a test pass. After a release, add one by running this in this folder:
//
//	old=$(mktemp -d)
//	git -C ../../../.. archive COMMIT clients/go | tar -x -C "$old"
//	go test -run TestTheAPIIsCompatible . -record "$old/clients/go" -commit COMMIT
package checks
