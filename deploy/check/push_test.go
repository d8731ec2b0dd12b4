package check

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	networking "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const (
	pushUnit   = "../../packaging/debian/willow-push@.service"
	signingKey = "twenty-four bytes of key"
)

var signingSecret = "whsec_" + base64.StdEncoding.EncodeToString([]byte(signingKey)) + "\n"

// pushValues has one worker with every value, and one with only the required ones.
func pushValues(url string) string {
	return fmt.Sprintf(`
certificates: {from: cert-manager}
networkPolicy: {clients: [{podSelector: {matchLabels: {app: shop}}}]}
push:
  mail:
    {queue: mail, url: %q, tokenSecret: mail-token, signingSecret: mail, headersSecret: mail, caSecret: mail, replicas: 0,
     concurrency: 3, graceSeconds: 600, tasks: true, extraArgs: [--request-timeout=15m], resources: {limits: {memory: 1Gi}}}
  "7": {queue: "7", url: "http://app.shop.svc/jobs?a=b: #c", tokenSecret: "7"}`, url)
}

func TestPushWorkersAreSeparateAndReachTheNodes(t *testing.T) {
	text := cases["push workers"]
	full, plain := named[*apps.Deployment](t, text, "willow-push-mail"), named[*apps.Deployment](t, text, "willow-push-7")
	if *full.Spec.Replicas != 0 || *plain.Spec.Replicas != 2 || *full.Spec.Template.Spec.TerminationGracePeriodSeconds < 610 {
		t.Errorf("the Deployments are %+v and %+v", full.Spec, plain.Spec)
	}
	wanted := []string{"item", "work", "7", "--url=http://app.shop.svc/jobs?a=b: #c", "--concurrency=50", "--grace=60s"}
	if args := plain.Spec.Template.Spec.Containers[0].Args; !slices.Equal(args, wanted) {
		t.Errorf("the arguments are %q", args)
	}
	pod := labels.Set(plain.Spec.Template.Labels)
	selects := func(selector map[string]string) bool { return labels.SelectorFromSet(selector).Matches(pod) }
	if !selects(plain.Spec.Selector.MatchLabels) || selects(full.Spec.Selector.MatchLabels) ||
		selects(objectOf[*apps.StatefulSet](t, text).Spec.Selector.MatchLabels) {
		t.Errorf("the pod has the labels %v", pod)
	}
	clients := objectOf[*networking.NetworkPolicy](t, text).Spec.Ingress[1].From
	if !slices.ContainsFunc(clients, func(peer networking.NetworkPolicyPeer) bool { return selects(peer.PodSelector.MatchLabels) }) {
		t.Errorf("the network policy admits only %+v", clients)
	}
	for _, volume := range plain.Spec.Template.Spec.Volumes {
		if volume.Secret.SecretName == "willow-admin" || len(volume.Secret.Items) != 1 {
			t.Errorf("the pod gets more secrets than it needs: %+v", volume.Secret)
		}
	}
}

func TestWrongPushValuesAreRefused(t *testing.T) {
	for _, text := range []string{
		`{mail: {queue: mail, url: "http://app"}}`,
		`{mail: {queue: mail, url: app/jobs, tokenSecret: a}}`,
		`{mail: {queue: mail, url: "http://ann:password@app", tokenSecret: a}}`,
		`{mail: {queue: mail, url: "http://app", tokenSecret: a, secret: b}}`,
		`{Mail: {queue: mail, url: "http://app", tokenSecret: a}}`,
	} {
		if _, err := rendered(t, "push: "+text); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

// pushWorkerDelivers runs the pod of a push worker with a token as the README makes it, and then the command of the systemd unit.
func pushWorkerDelivers(t *testing.T, r *release) {
	willow := func(line string) string {
		output, err := r.exec("willow-0", strings.Fields(line)...)
		must(t, err)
		return output
	}
	signed := make(chan http.Header, 10)
	receiver := httptest.NewTLSServer(signedRequests(t, signed))
	defer receiver.Close()
	willow("queue create mail")
	r.secrets["mail-token"] = map[string][]byte{
		"token": []byte(willow("access create mail-push --allow items.take --queue mail --expires never")),
	}
	r.secrets["mail"] = map[string][]byte{
		"secrets": []byte(signingSecret),
		"headers": []byte("Authorization: Bearer mail\n"),
		"ca.crt":  pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: receiver.Certificate().Raw}),
	}
	r.specs["push"] = &named[*apps.Deployment](t, pushValues(receiver.URL), "willow-push-mail").Spec.Template.Spec
	defer delete(r.specs, "push")
	pod := r.command("push", r.spec("push").Containers[0].Args...)

	files := filepath.Join(r.dir, "push")
	unit := unitCommand(t, r.program, map[string]string{
		"QUEUE": "mail",
		"URL":   receiver.URL,
		"OPTIONS": fmt.Sprintf("--secret-file %[1]s/signing/secrets --header-file %[1]s/request/headers --url-ca-file %[1]s/receiver/ca.crt",
			files),
	})
	unit.Env = pod.Env
	for _, worker := range []*exec.Cmd{pod, unit} {
		willow("item enqueue mail to=ann")
		worker.Stderr = os.Stderr
		must(t, worker.Start())
		select {
		case header := <-signed:
			if header.Get("Authorization") != "Bearer mail" {
				t.Errorf("%q sends the headers %v", worker.Args, header)
			}
		case <-time.After(patience):
			t.Errorf("%q has delivered nothing", worker.Args)
		}
		must(t, worker.Process.Signal(syscall.SIGTERM))
		must(t, worker.Wait())
	}
}

// signedRequests passes on the headers of each request, and checks its signature.
func signedRequests(t *testing.T, signed chan<- http.Header) http.Handler {
	return http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		mac := hmac.New(sha256.New, []byte(signingKey))
		_, _ = fmt.Fprintf(mac, "%s.%s.", request.Header.Get("webhook-id"), request.Header.Get("webhook-timestamp"))
		_, _ = io.Copy(mac, request.Body)
		if request.Header.Get("webhook-signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) {
			t.Errorf("the signature is wrong: %v", request.Header)
		}
		signed <- request.Header
	})
}

// unitCommand expands ExecStart as systemd does: ${NAME} is one argument, and $NAME is split at spaces.
func unitCommand(t *testing.T, program string, file map[string]string) *exec.Cmd {
	setting := func(name string) []string {
		return strings.Fields(regexp.MustCompile("(?m)^" + name + "=(.*)$").FindStringSubmatch(read(t, pushUnit))[1])
	}
	variables := map[string]string{}
	for _, pair := range setting("Environment") {
		name, value, _ := strings.Cut(pair, "=")
		variables[name] = value
	}
	maps.Copy(variables, file)
	command := exec.Command(program)
	for _, word := range setting("ExecStart")[1:] {
		value := os.Expand(word, func(name string) string { return variables[name] })
		if strings.HasPrefix(word, "$") && !strings.HasPrefix(word, "${") {
			command.Args = append(command.Args, strings.Fields(value)...)
		} else {
			command.Args = append(command.Args, value)
		}
	}
	return command
}

func TestThePushUnitIsPackagedAndConfined(t *testing.T) {
	if !strings.Contains(read(t, "../../crates/cli/Cargo.toml"), `"`+pushUnit+`"`) {
		t.Error("the Debian package lacks the unit")
	}
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd-analyze is missing")
	}
	// The threshold is that of the server's unit. systemd only warns of settings that it does not know.
	output, err := exec.Command("systemd-analyze", "security", "--offline=true", "--threshold=20", pushUnit).CombinedOutput()
	if err != nil || strings.Contains(string(output), "willow-push@.service:") {
		t.Errorf("%v: %s", err, output)
	}
}
