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
	{"ten Deployments in three namespaces, one slot in each", "one at a time in each namespace", tenDeployments, false},
	{"six rapid changes while a version is queued", "only the latest is rolled out", quickChanges, false},
	{"six rapid changes while a slot is free", "the latest is running at the end", quickChangesAtOnce, false},
	{"a bad image misses its progress deadline", "the next rollout starts", missedDeadline, false},
	{"a version is queued for longer than its progress deadline", "it is not marked as failed", deadlineWhileHeld, false},
	{"a repair, with other rollouts queued", "it goes first", repairGoesFirst, false},
	{"`kubectl rollout status` on a queued version", "waits, then succeeds", rolloutStatus, false},
	{"`kubectl rollout undo` while a version is queued", "is rejected and names the correct revision, which then works", rolloutUndo, false},
	{"the same, and the previous version predates the annotation", "is rejected and names the correct revision, which then works", undoBeforeAnnotation, false},
	{"the same, and the queued version is the first with the annotation", "is rejected and names the correct revision, which then works", undoOnAdoption, false},
	{"the same, right after a rollback or an emergency bypass", "is rejected and names the correct revision, which then works", undoAfterBypass, false},
	{"the same, after a start that a quota has blocked, and `kubectl replace`", "is rejected and names the correct revision, which then works", undoAfterFailedStart, false},
	{"`kubectl rollout undo` after a toleration was removed, or the queue was left for `Recreate`", "brings back neither annotation", undoOfOldSettings, false},
	{"a queued version is reverted to the running one", "it leaves the queue", changedBack, false},
	{"`kubectl rollout restart` while a version is queued", "is queued too", rolloutRestart, false},
	{"`kubectl rollout pause` and `resume` while a version is queued", "it stays queued", rolloutResume, false},
	{"a user pauses, changes and resumes a Deployment", "the new version is queued", pauseChangeResume, false},
	{"`kubectl scale` while a version is queued", "takes effect immediately, with the old version", scaleWhileHeld, false},
	{"a Deployment is scaled down and up while a version is queued behind an interrupted rollout", "the version starts at its turn", scaledTwiceAfterInterruption, false},
	{"the same, and the second scaling also removes the annotation", "the version starts immediately", scaledWithBypass, false},
	{"a Deployment is scaled to zero and back while a version is queued", "the old version returns, and the new one stays queued", scaledToZeroWhileHeld, false},
	{"a stopped Deployment gets replicas together with a version that was queued and undone before", "it has no pods until its turn", stoppedAfterUndo, false},
	{"a new version of a Deployment with zero replicas", "is not queued, and scaling up later starts it", zeroReplicas, false},
	{"a Deployment is created", "no pods until its turn, then all of them", firstCreation, false},
	{"a Deployment is deleted while a version is queued", "it leaves the queue, and a new one joins at the back", deletionWhileHeld, false},
	{"the annotation is removed while a version is queued", "it starts immediately", withoutAnnotation, false},
	{"a manifest with `paused: false` is applied repeatedly", "it is queued, and starts once", applyAgain, false},
	{"a tool replaces the whole object", "it is queued, and starts once", replaceWhole, false},
	{"`helm upgrade --wait`", "waits, then succeeds", helmWaits, false},
	{"a pod is lost while a version is queued", "it is replaced immediately, with the old version", podLost, false},
	{"`kubectl get deployment` after scaling, while a version is queued", "shows the actual number of pods", honestStatus, false},
	{"the strategy `Recreate`", "is rejected, with a suggested fix", recreateRefused, false},
	{"a Deployment without a progress deadline", "is rejected, with a suggested fix", deadlineRefused, false},
	{"a Job with `suspend: true`", "is queued, then runs", suspendedJob, false},
	{"a CronJob's Job with `suspend: true`", "is queued, then runs", cronJob, false},
	{"a Job without `suspend: true`", "is rejected, with a suggested fix", otherJob, false},
	{"a Job is reapplied", "continues if it is running", jobAppliedAgain, false},
	{"a version is pushed during a freeze, while the one before has a turn but no ReplicaSet", "it waits for a turn of its own", pushedOnUnusedTurn, false},
	{"two versions cannot get a ReplicaSet, and a third is queued", "it starts, and their turns count under no rate limit", rejectedAheadOfOthers, false},
	{"a manifest that was exported during a turn is applied after that turn was withdrawn", "is rejected, with a suggested fix", exportOfEndedTurn, false},
	{"a freeze with a taint", "it stays queued until the taint is removed", frozen, false},
	{"a toleration during a freeze", "only this object starts, and only within its limits", tolerated, false},
	{"a malformed toleration", "is rejected, with a suggested fix", tolerationsRefused, false},
	{"the annotation on a StatefulSet, a DaemonSet or a CronJob", "is rejected, with a suggested fix", otherKinds, false},
	{"`willow.dev/queue` as a label instead of an annotation", "causes a warning at each new version", labelByMistake, false},
	{"`kubectl set image` back to an earlier image, during a freeze", "bypasses the queue", earlierImage, false},
	{"a second change stops a rollout with `maxSurge: 0` after it has removed the old pods", "pods come back without a turn", changedTwiceWithoutSurge, false},
	{"a rollback with one replica and `maxSurge: 0`", "bypasses the queue", rollbackWithoutSurge, false},
	{"a Deployment and a Job are copied with their annotations", "each waits for its own turn", copied, false},
	{"a Deployment and its ReplicaSet are restored from a backup", "it runs without being queued", restored, false},
	{"all ReplicaSets of a Deployment are deleted", "the version of the last turn comes back without another", replicaSetsDeleted, false},
	{"`willow item cancel` on a queued Deployment and a queued Job", "they are requeued", itemCancelled, false},
	{"Pod Security `restricted` in the controller's namespace", "admits the controller's pods", podSecurity, false},
	{"a cluster-wide limit is reached, and then changed", "concurrency follows the limit", clusterLimit, true},
	{"`kill -9` of the controller during a rollout", "the rollout holds its slot until it completes, and the next one follows", controllerCrashes, true},
	{"`kill -9` of one of two controllers, then deletion of a Deployment whose rollout it started", "its slot is soon released", deletedAfterCrash, true},
	{"a stopped Job gets its annotation back while no controller is running", "is rejected until one runs", jobStoppedUnseen, true},
	{"a repair is pushed while no controller is running", "it starts when the controller does", fixWithoutController, true},
	{"a version was queued before the controller started", "it keeps its position", heldBeforeStart, true},
	{"three controllers, and a repair of a rollout in progress", "it goes first", repairWithReplicas, true},
	{"three controllers; one of them, Willow and the API server crash", "rollouts run one at a time, and all complete", severalReplicas, true},
	{"`willow queue delete` during a rollout, with others queued", "the rollout in progress keeps its slot, and the others follow", queueDeleted, true},
	{"`willow queue delete` while no controller is running, and a rate limit keeps a rollout from its slot", "only rollouts under the same concurrency limit wait for it", queueDeletedUnseen, true},
	{"`kubectl rollout undo` after a rollback, while no controller is running", "is rejected and names the correct revision, which then works", undoWithoutController, true},
	{"a rollback past a stuck version while another is queued, and no controller is running", "works in two steps", twoUndosWithoutController, true},
	{"Willow is down", "queued objects say so, and proceed afterwards", willowDown, true},
	{"Willow is restored from a backup that predates a freeze", "all rollouts are frozen until an operator releases them", willowRestored, true},
	{"a turn granted by an older controller", "it stays valid, and gets its object's uid", turnOfOlderController, true},
	{"a `Limit` is applied, changed and deleted", "the rule in Willow follows it", limitAsObject, true},
	{"a controller with a different service account", "works", otherAccount, true},
	{"a permission is missing in Kubernetes", "an error gives the RBAC rule that fixes it", missingKubernetesGrant, true},
	{"a grant is missing in Willow", "an error gives the command that fixes it", missingWillowGrant, true},
	{"the Willow token is invalid", "some errors report this", wrongToken, true},
	{"the Willow chart is installed and upgraded", "Kubernetes accepts it, and replaces the pods", willowChart, true},
	{"the label of earlier releases, and a different service account", "an error and an event give the fix", oldLabelOtherAccount, true},
	{"an object with the label of earlier releases", "is queued, also after the upgrade", oldLabel, true},
	{"the documented uninstall steps", "queued rollouts proceed", uninstall, true},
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
