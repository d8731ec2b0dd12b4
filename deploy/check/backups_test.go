package check

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	dynamic "k8s.io/client-go/dynamic/fake"
)

const s3Values = `backup: {s3: "s3://bucket/a#b", credentialsSecret: "7", keySecret: key, interval: 1m, retention: 30d}`

// backupKey is an age identity that protects nothing but this test.
const backupKey = "AGE-SECRET-KEY-1GFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPYYSJZGFPQ4EGAEX\n"

func TestBackupValuesReachTheNodes(t *testing.T) {
	container := objectOf[*apps.StatefulSet](t, s3Values).Spec.Template.Spec.Containers[0]
	for _, argument := range []string{"--backup-to=s3://bucket/a#b", "--backup-interval=1m", "--backup-retention=30d"} {
		if !slices.Contains(container.Args, argument) {
			t.Errorf("%q lacks %s", container.Args, argument)
		}
	}
	if len(container.EnvFrom) != 1 || container.EnvFrom[0].SecretRef.Name != "7" {
		t.Errorf("the credentials are %+v", container.EnvFrom)
	}
	for text, isOff := range map[string]bool{"{}": true, s3Values: false} {
		files, err := rendered(t, text)
		if notes := files["willow/templates/NOTES.txt"]; err != nil || strings.Contains(notes, "BACKUPS ARE OFF") != isOff {
			t.Errorf("%s: %v: %s", text, err, notes)
		}
	}
}

func TestWrongBackupValuesAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"{s3: 's3://a', claim: b}":    "either backup.s3 or backup.claim",
		"{restore: latest}":           "backups need a place",
		"{keySecret: key}":            "backups need a place",
		"{s3: /data/backups}":         "/backup/s3",
		"{s3: 's3://id:key@bucket'}":  "/backup/s3",
		"{claim: a, interval: often}": "/backup/interval",
	} {
		if _, err := rendered(t, "backup: "+text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestARestoreDoesNotShrinkARunningRelease(t *testing.T) {
	for replicas, isRefused := range map[int64]bool{1: false, 3: true} {
		old := &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": map[string]any{"name": "willow", "namespace": "team"},
			"spec": map[string]any{"replicas": replicas},
		}}
		_, err := renderedBeside(t, cases["a restore"], stored{dynamic.NewSimpleDynamicClient(runtime.NewScheme(), old)})
		if isRefused != (err != nil && strings.Contains(err.Error(), "only for a new release")) {
			t.Errorf("with %d nodes: %v", replicas, err)
		}
	}
}

// A release loses all volumes of its nodes, and comes back as README.md says.
func TestAReleaseIsRestoredFromItsBackups(t *testing.T) {
	r, pods := start(t), []string{"willow-0", "willow-1", "willow-2"}
	r.secrets["backup-key"] = map[string][]byte{"key": []byte(backupKey)}
	apply := func(restore string) {
		r.apply("{certificates: {from: cert-manager}, backup: {claim: backups, keySecret: backup-key, interval: 1s, restore: '" + restore + "'}}")
	}
	apply("")
	for _, pod := range pods {
		r.run(pod)
	}
	r.waitFor("willow-0", 3, 1, 2, 3)
	_, err := r.exec("willow-0", "queue", "create", "precious")
	r.must(err)
	r.until("a backup has the queue", func() bool {
		file := filepath.Join(r.dir, "fetched")
		_, err := r.exec("willow-0", "cluster", "backup", "fetch", "latest", "--file", file)
		return err == nil && strings.Contains(read(t, file), "precious")
	})
	for _, pod := range pods {
		r.stop(pod, syscall.SIGKILL)
		r.must(os.RemoveAll(filepath.Join(r.dir, pod, "data")))
	}

	if apply("latest"); *r.set.Spec.Replicas != 1 {
		t.Fatalf("%d nodes restore the backup", *r.set.Spec.Replicas)
	}
	r.run("willow-0")
	r.waitFor("willow-0", 1, 1)
	apply("")
	r.run("willow-1")
	r.run("willow-2")
	r.waitFor("willow-0", 3, 1, 2, 3)
	r.stop("willow-0", syscall.SIGTERM)
	r.run("willow-0")
	r.waitFor("willow-0", 3, 1, 2, 3)
	if queues, err := r.exec("willow-2", "queue", "list"); err != nil || !strings.Contains(queues, "precious") {
		t.Errorf("the queue is lost: %s%v", queues, err)
	}
}

func (r *release) until(what string, happens func() bool) {
	r.t.Helper()
	for began := time.Now(); !happens(); time.Sleep(200 * time.Millisecond) {
		if time.Since(began) > patience {
			r.t.Fatalf("not within %s: %s", patience, what)
		}
	}
}
