package tryout

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

const (
	adminToken = "admin-token"
	// managerToken is that of the controller manager. The policy knows its name.
	managerToken = "manager-token"
	// controllers are those that the situations need.
	controllers = "deployment,replicaset,statefulset,job,cronjob,garbagecollector,namespace,serviceaccount,ttl-after-finished"
)

// A controlPlane is a Kubernetes without machines, on loopback.
type controlPlane struct {
	programs, folder, url string
	apiServer             *program
	kube                  kubernetes.Interface
	node                  *fakeNode
}

// startControlPlane starts the programs in a folder. The end of the test stops them.
func startControlPlane(t testing.TB, programs string) *controlPlane {
	t.Helper()
	folder := t.TempDir()
	etcd, peers := "http://"+freeAddress(t), "http://"+freeAddress(t)
	start(t, filepath.Join(folder, "etcd.log"), nil, filepath.Join(programs, "etcd"), "--data-dir", filepath.Join(folder, "etcd"),
		"--listen-client-urls", etcd, "--advertise-client-urls", etcd, "--listen-peer-urls", peers,
		"--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers, "--unsafe-no-fsync",
		// With 10,000 Deployments, the default of 2 GB is reached within an hour.
		"--quota-backend-bytes", "8589934592", "--auto-compaction-retention", "5m", "--log-level", "error")

	address := freeAddress(t)
	_, port, _ := net.SplitHostPort(address)
	key := write(t, folder, "accounts.key", newKey(t))
	tokens := write(t, folder, "tokens", []byte(
		adminToken+",admin,admin,system:masters\n"+managerToken+",system:kube-controller-manager,manager,system:masters\n"))
	plane := &controlPlane{programs: programs, folder: folder, url: "https://" + address}
	plane.apiServer = start(t, filepath.Join(folder, "apiserver.log"), nil, filepath.Join(programs, "kube-apiserver"),
		"--etcd-servers="+etcd, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port="+port,
		"--endpoint-reconciler-type=none", "--cert-dir="+folder, "--token-auth-file="+tokens, "--authorization-mode=RBAC",
		"--service-cluster-ip-range=10.0.0.0/16", "--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-signing-key-file="+key, "--service-account-key-file="+key)

	config := &rest.Config{
		Host: plane.url, BearerToken: adminToken, TLSClientConfig: rest.TLSClientConfig{Insecure: true}, QPS: -1,
	}
	kube, err := kubernetes.NewForConfig(config)
	if err != nil {
		t.Fatal(err)
	}
	plane.kube = kube
	plane.waitUntilReady(t)
	plane.kubeconfig(t, "admin", adminToken)
	_, port, _ = net.SplitHostPort(freeAddress(t))
	start(t, filepath.Join(folder, "manager.log"), nil, filepath.Join(programs, "kube-controller-manager"),
		"--kubeconfig="+plane.kubeconfig(t, "manager", managerToken), "--bind-address=127.0.0.1", "--secure-port="+port,
		"--leader-elect=false", "--service-account-private-key-file="+key, "--controllers="+controllers,
		"--kube-api-qps=1000", "--kube-api-burst=1000", "--concurrent-deployment-syncs=20", "--concurrent-replicaset-syncs=20")
	plane.node = startFakeNode(t, kube)
	return plane
}

// waitUntilReady waits until the API server answers.
func (c *controlPlane) waitUntilReady(t testing.TB) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		_, err := c.kube.Discovery().RESTClient().Get().AbsPath("/readyz").DoRaw(t.Context())
		if err == nil {
			return
		}
		if time.Since(began) > patience {
			t.Fatalf("the API server does not start: %v\n%.2000s", err, c.apiServer.text())
		}
	}
}

// kubeconfig writes the file that lets a client reach the API server, and returns its path.
func (c *controlPlane) kubeconfig(t testing.TB, user, token string) string {
	t.Helper()
	text := fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: %[1]s}}],
  clusters: [{name: c, cluster: {server: %[3]q, insecure-skip-tls-verify: true}}], users: [{name: %[1]s, user: {token: %[2]q}}]}`,
		user, token, c.url)
	return write(t, c.folder, user+".kubeconfig", []byte(text))
}

// newKey makes the key that signs the tokens of service accounts.
func newKey(t testing.TB) []byte {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
}

func freeAddress(t testing.TB) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return listener.Addr().String()
}
