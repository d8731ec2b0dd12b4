package check

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
)

// patience is enough for a busy machine.
const patience = time.Minute

// A release has the processes that the pods of a StatefulSet would have, on this machine.
type release struct {
	t       *testing.T
	program string
	dir     string
	secrets map[string]map[string][]byte
	// addresses maps the host names and ports of the pods to free ports of this machine.
	addresses []string
	pods      map[string]*exec.Cmd
	set       *apps.StatefulSet
	// specs has the pods that are not as the StatefulSet says now.
	specs map[string]*core.PodSpec
	// api tells the pods their zones.
	api apiServer
}

func start(t *testing.T) *release {
	t.Helper()
	program := os.Getenv("WILLOW_BIN")
	if program == "" {
		t.Skip("WILLOW_BIN does not name the program; `cargo xtask deploy` sets it")
	}
	r := &release{
		t: t, program: program, dir: t.TempDir(), pods: map[string]*exec.Cmd{}, specs: map[string]*core.PodSpec{},
	}
	r.api = startAPI(t, endpoints(t))
	r.secrets = secretsOf(t, render(t, cases["everything"]))
	r.secrets["willow-admin"] = map[string][]byte{"token": []byte(strings.Repeat("secret", 6))}
	r.apply("{certificates: {from: cert-manager}}")
	for pod := range 3 {
		for _, port := range []int{7070, 7171} {
			name := fmt.Sprintf("willow-%d.willow-nodes.team.svc:%d", pod, port)
			r.addresses = append(r.addresses, name, freeAddress(t))
		}
	}
	t.Cleanup(func() {
		for pod := range r.pods {
			r.stop(pod, syscall.SIGKILL)
		}
	})
	return r
}

// apply changes the StatefulSet, but restarts nothing.
func (r *release) apply(values string) {
	for _, object := range render(r.t, values) {
		if set, isSet := object.(*apps.StatefulSet); isSet {
			r.set = set
		}
	}
}

// command is the program with these arguments and the environment of a pod.
func (r *release) command(pod string, arguments ...string) *exec.Cmd {
	return r.commandIn(pod, r.spec(pod).Containers[0], arguments...)
}

func (r *release) commandIn(pod string, container core.Container, arguments ...string) *exec.Cmd {
	own := []string{}
	for at := 0; at < len(r.addresses); at += 2 {
		// Each pod listens on all its addresses.
		if _, port, _ := strings.Cut(r.addresses[at], ":"); strings.HasPrefix(r.addresses[at], pod+".") {
			own = append(own, "0.0.0.0:"+port, r.addresses[at+1])
		}
	}
	replace := strings.NewReplacer(append(append(own, r.addresses...), r.mounts(pod, &container)...)...)
	variables := map[string]string{}
	command := exec.Command(r.program)
	for _, variable := range container.Env {
		value := expand(variable.Value, variables)
		if variable.ValueFrom != nil {
			value = map[string]string{"metadata.name": pod, "metadata.uid": uidOf(pod)}[variable.ValueFrom.FieldRef.FieldPath]
		}
		variables[variable.Name] = value
		command.Env = append(command.Env, variable.Name+"="+replace.Replace(value))
	}
	for _, argument := range arguments {
		command.Args = append(command.Args, replace.Replace(expand(argument, variables)))
	}
	return command
}

func (r *release) spec(pod string) *core.PodSpec {
	if spec := r.specs[pod]; spec != nil {
		return spec
	}
	return &r.set.Spec.Template.Spec
}

// expand does what Kubernetes does with $(NAME).
func expand(text string, variables map[string]string) string {
	return regexp.MustCompile(`\$\((\w+)\)`).ReplaceAllStringFunc(text, func(found string) string {
		if value, isKnown := variables[found[2:len(found)-1]]; isKnown {
			return value
		}
		return found
	})
}

// mounts writes the volumes of a pod, and returns pairs of the path in the container and that on this machine.
func (r *release) mounts(pod string, container *core.Container) []string {
	var paths []string
	for _, mount := range container.VolumeMounts {
		folder := filepath.Join(r.dir, pod, mount.Name)
		if mount.Name == "backups" {
			// All pods share this volume.
			folder = filepath.Join(r.dir, mount.Name)
		}
		paths = append(paths, mount.MountPath, folder)
		for _, volume := range r.spec(pod).Volumes {
			if volume.Name != mount.Name || volume.Secret == nil {
				continue
			}
			secret, items := r.secrets[volume.Secret.SecretName], volume.Secret.Items
			if len(items) == 0 {
				for key := range secret {
					items = append(items, core.KeyToPath{Key: key, Path: key})
				}
			}
			// The server reads these files while other commands of its pod begin, so they are written only once.
			if _, err := os.Stat(folder); err == nil {
				continue
			}
			r.must(os.MkdirAll(folder, 0o700))
			for _, item := range items {
				if secret[item.Key] == nil {
					r.t.Fatalf("the secret %s has no key %s", volume.Secret.SecretName, item.Key)
				}
				r.must(os.WriteFile(filepath.Join(folder, item.Path), secret[item.Key], 0o600))
			}
		}
	}
	return paths
}

func (r *release) run(pod string) {
	if output, err := r.findZone(pod).CombinedOutput(); err != nil {
		r.t.Fatalf("the init container of %s: %v: %s", pod, err, output)
	}
	command := r.command(pod, r.spec(pod).Containers[0].Args...)
	log, err := os.OpenFile(filepath.Join(r.dir, pod+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	r.must(err)
	defer log.Close()
	command.Stderr = log
	r.must(command.Start())
	r.pods[pod] = command
}

func (r *release) stop(pod string, signal syscall.Signal) {
	r.must(r.pods[pod].Process.Signal(signal))
	_ = r.pods[pod].Wait()
	delete(r.pods, pod)
}

// exec does what `kubectl exec POD -- willow …` does.
func (r *release) exec(pod string, arguments ...string) (string, error) {
	output, err := r.command(pod, arguments...).Output()
	return string(output), err
}

// status is a part of the answer of `willow cluster status`.
type status struct {
	Nodes []struct {
		ID     int
		Health string
	}
	Groups []struct{ Voters []int }
}

// waitFor waits until the cluster has these voters in each group, and the nodes are ready.
func (r *release) waitFor(pod string, ready int, voters ...int) {
	r.t.Helper()
	var last string
	for began := time.Now(); time.Since(began) < patience; time.Sleep(100 * time.Millisecond) {
		var now status
		output, err := r.exec(pod, "cluster", "status", "--output", "json")
		last = fmt.Sprint(output, err)
		if err != nil || json.Unmarshal([]byte(output), &now) != nil || len(now.Groups) < 2 {
			continue
		}
		isReady := 0
		for _, node := range now.Nodes {
			if node.Health == "ready" {
				isReady++
			}
		}
		isSettled := isReady == ready
		for _, group := range now.Groups {
			isSettled = isSettled && fmt.Sprint(group.Voters) == fmt.Sprint(voters)
		}
		if isSettled {
			return
		}
	}
	log, _ := os.ReadFile(filepath.Join(r.dir, pod+".log"))
	r.t.Fatalf("the cluster does not have the voters %v:\n%s\n%s", voters, last, log[max(0, len(log)-4000):])
}

// removeLost removes the node that nobody can reach. Any pod can have created the cluster, so its id can be 1, 2 or 3.
func (r *release) removeLost() {
	r.t.Helper()
	var now status
	output, err := r.exec("willow-0", "cluster", "status", "--output", "json")
	r.must(err)
	r.must(json.Unmarshal([]byte(output), &now))
	var others []int
	for _, node := range now.Nodes {
		if node.Health != "unreachable" {
			others = append(others, node.ID)
			continue
		}
		_, err := r.exec("willow-0", "cluster", "remove", fmt.Sprint(node.ID))
		r.must(err)
	}
	r.waitFor("willow-0", 3, others...)
}

func (r *release) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// chosen has the addresses of all tests. That of a node is free until it starts.
var chosen sync.Map

// freeAddress chooses a port that the system does not give to outgoing connections. Otherwise, one of them could take it
// while its node restarts.
func freeAddress(t *testing.T) string {
	t.Helper()
	for range 100 {
		address := fmt.Sprintf("127.0.0.1:%d", 10_000+rand.IntN(20_000))
		if _, isChosen := chosen.LoadOrStore(address, true); isChosen {
			continue
		}
		if listener, err := net.Listen("tcp", address); err == nil {
			listener.Close()
			return address
		}
	}
	t.Fatal("no port is free")
	return ""
}
