package tryout

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A situation is something that people or tools do.
type situation struct {
	name, expected string
	// try does it, and says what it has seen. It fails the test if that is not as expected.
	try func(s *stage) string
	// isAlone is set if others would notice it.
	isAlone bool
}

// situations are the rows of the table.
var situations = []situation{
	{"ten Deployments in three namespaces, one place in each", "one after the other in each namespace", tenDeployments, false},
	{"six quick changes while a version waits", "only the newest is rolled out", quickChanges, false},
	{"six quick changes while a place is free", "the newest is done at the end", quickChangesAtOnce, false},
	{"a bad image misses its deadline", "the next one goes on", missedDeadline, false},
	{"a version waits for longer than its deadline", "it has not failed", deadlineWhileHeld, false},
	{"a repair, with others in line", "it goes first", repairGoesFirst, false},
	{"`kubectl rollout status` of a version that waits", "waits, and succeeds", rolloutStatus, false},
	{"`kubectl rollout undo` while a version waits", "is refused with the right revision, which then works", rolloutUndo, false},
	{"the same, and the version before is older than the annotation", "is refused with the right revision, which then works", undoBeforeAnnotation, false},
	{"a version that waits is changed back to the one that runs", "it leaves the line", changedBack, false},
	{"`kubectl rollout restart` while a version waits", "waits, too", rolloutRestart, false},
	{"`kubectl rollout pause` and `resume` while a version waits", "it keeps waiting", rolloutResume, false},
	{"somebody pauses, changes and resumes a Deployment", "the new version waits", pauseChangeResume, false},
	{"`kubectl scale` while a version waits", "works at once, with the old version", scaleWhileHeld, false},
	{"a new version of a Deployment without replicas", "need not wait, and later scaling starts it", zeroReplicas, false},
	{"a Deployment is created", "no pods until its turn, then all", firstCreation, false},
	{"a Deployment is deleted while a version waits", "it leaves the line, and a new one begins at the end", deletionWhileHeld, false},
	{"the annotation is removed while a version waits", "it goes at once", withoutAnnotation, false},
	{"a manifest with `paused: false` is applied again and again", "it waits, and begins once", applyAgain, false},
	{"a tool writes the whole object", "it waits, and begins once", replaceWhole, false},
	{"`helm upgrade --wait`", "waits, and succeeds", helmWaits, false},
	{"a pod is lost while a version waits", "it is replaced at once, with the old version", podLost, false},
	{"`kubectl get deployment` after scaling, while a version waits", "shows how many pods there are", honestStatus, false},
	{"the strategy `Recreate`", "is refused with a cure", recreateRefused, false},
	{"a Deployment without a progress deadline", "is refused with a cure", deadlineRefused, false},
	{"a Job with `suspend: true`", "waits, and then runs", suspendedJob, false},
	{"a Job of a CronJob with `suspend: true`", "waits, and then runs", cronJob, false},
	{"a Job without `suspend: true`", "is refused with a cure", otherJob, false},
	{"a Job is applied again", "goes on if it runs", jobAppliedAgain, false},
	{"a freeze by a taint", "it waits until the taint is gone", frozen, false},
	{"`kubectl set image` back to an earlier image, in a freeze", "needs no turn", earlierImage, false},
	{"a Deployment and a Job are copied with their annotations", "each waits for a turn of its own", copied, false},
	{"a Deployment and its ReplicaSet are restored from a backup", "it runs without a turn", restored, false},
	{"`willow item cancel` of a Deployment and a Job that wait", "they get in line again", itemCancelled, false},
	{"Pod Security `restricted` in the namespace of the controller", "accepts its pods", podSecurity, false},
	{"a limit for the cluster is full, and then changed", "as many at once as the limit says", clusterLimit, true},
	{"`kill -9` of the controller during a rollout", "the rollout keeps its place until it is done, and the next one follows", controllerCrashes, true},
	{"`kill -9` of one of two controllers, and then a Deployment is deleted whose rollout it has begun", "its place is soon free", deletedAfterCrash, true},
	{"a repair is pushed while no controller runs", "it goes when the controller starts", fixWithoutController, true},
	{"a version has waited since before the controller started", "it keeps its place", heldBeforeStart, true},
	{"three controllers, and a repair of a rollout that runs", "it goes first", repairWithReplicas, true},
	{"three controllers; one of them, Willow and the API server crash", "one after the other, and all are done", severalReplicas, true},
	{"`willow queue delete` during a rollout, with others in line", "the running one keeps its place, and the others follow", queueDeleted, true},
	{"a turn that an older controller has given", "it counts, and gets the uid of its object", turnOfOlderController, true},
	{"a `Limit` is applied, changed and deleted", "the rule in Willow follows it", limitAsObject, true},
	{"a controller with another service account", "works", otherAccount, true},
	{"a grant is missing in Kubernetes", "an error has the rule that mends it", missingKubernetesGrant, true},
	{"a grant is missing in Willow", "an error has the command that mends it", missingWillowGrant, true},
	{"the token for Willow is wrong", "some errors say so", wrongToken, true},
	{"the chart of Willow is installed and upgraded", "Kubernetes accepts it, and replaces the pods", willowChart, true},
	{"the label of earlier releases, and another service account", "an error and an event have the cure", oldLabelOtherAccount, true},
	{"an object with the label of earlier releases", "waits, also after the upgrade", oldLabel, true},
	{"uninstalled as the page says", "what has waited goes on", uninstall, true},
}

// TestSituations tries all situations with each version of Kubernetes, and writes the table.
func TestSituations(t *testing.T) {
	versions := os.Getenv("KUBERNETES_PROGRAMS")
	if versions == "" {
		t.Skip("this needs the programs of Kubernetes; `cargo xtask kubernetes` gets them and runs it")
	}
	table := newTable()
	for _, version := range filepath.SplitList(versions) {
		name, programs, _ := strings.Cut(version, "=")
		table.versions = append(table.versions, name)
		t.Run(name, func(t *testing.T) { tryAll(newStage(t, programs), name, table) })
	}
	if err := os.WriteFile(os.Getenv("SITUATIONS_TABLE"), []byte(table.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

func tryAll(s *stage, version string, table *table) {
	tryOne := func(t *testing.T, index int, situation situation) {
		own := *s
		own.T = t
		seen := ""
		defer func() {
			if t.Failed() {
				seen = "**" + cmp.Or(own.fault, "failed, see the log") + "**"
				for _, controller := range own.controllers.running {
					t.Logf("%s\n%s", controller.log, controller.text())
				}
			}
			table.set(situation, version, seen)
		}()
		own.namespace = own.space(fmt.Sprintf("s%d", index))
		seen = situation.try(&own)
	}
	s.Run("together", func(t *testing.T) {
		for index, situation := range situations {
			if !situation.isAlone {
				t.Run(situation.name, func(t *testing.T) {
					t.Parallel()
					tryOne(t, index, situation)
				})
			}
		}
	})
	s.Run("alone", func(t *testing.T) {
		for index, situation := range situations {
			if situation.isAlone {
				t.Run(situation.name, func(t *testing.T) {
					s.plane.node.waitUntilIdle(t)
					tryOne(t, index, situation)
				})
			}
		}
	})
}
