// Command willow-deployments lets the rollouts of a Kubernetes cluster wait in a Willow queue. See docs/kubernetes/rollouts.md.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/healthz"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/deployments"
	"github.com/willow-project/willow/clients/go/limits"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "willow-deployments:", err)
		os.Exit(1)
	}
}

func run() error {
	servers := flag.String("willow", "http://127.0.0.1:7070", "the Willow servers, separated by commas")
	caFile := flag.String("willow-ca-file", "", "the CA of the Willow servers, as a PEM file, or a folder with such files")
	tokenFile := flag.String("willow-token-file", "", "a file with the token for Willow")
	cluster := flag.String("cluster", "default", "the name of this Kubernetes cluster")
	queue := flag.String("queue", "deployments", "the queue in Willow")
	probes := flag.String("probes", ":8081", "where /healthz and /readyz answer")
	metrics := flag.String("metrics", ":8080", "where /metrics answers; 0 means nowhere")
	var tolerations []willow.Toleration
	flag.Func("tolerate", "taints that hold no rollout back: KEY or KEY=VALUE, separated by commas; can be repeated", func(text string) error {
		more, err := deployments.ParseTolerations(text)
		tolerations = append(tolerations, more...)
		return err
	})
	flag.Parse()
	ctrl.SetLogger(zap.New())

	options, err := clientOptions(*caFile, *tokenFile)
	if err != nil {
		return err
	}
	willowClient, err := willow.New(*servers, options...)
	if err != nil {
		return err
	}
	config, err := ctrl.GetConfig()
	if err != nil {
		return err
	}
	manager, err := ctrl.NewManager(config, ctrl.Options{
		HealthProbeBindAddress: *probes, Metrics: server.Options{BindAddress: *metrics}, Client: client.Options{Cache: &client.CacheOptions{Unstructured: true}},
		// This controller never reads the managed fields, and they are more than half of an object.
		Cache: cache.Options{DefaultTransform: cache.TransformStripManagedFields()},
	})
	if err != nil {
		return err
	}
	if err := manager.AddHealthzCheck("alive", healthz.Ping); err != nil {
		return err
	}
	if err := manager.AddReadyzCheck("willow", acceptsToken(willowClient, *queue)); err != nil {
		return err
	}
	for _, kind := range []deployments.Kind{deployments.Deployment, deployments.Job} {
		err := deployments.Add(manager, willowClient, deployments.Options{Cluster: *cluster, Queue: *queue, Kind: kind, Tolerations: tolerations})
		if err != nil {
			return err
		}
	}
	if err := limits.Add(manager, willowClient, limits.Options{Cluster: *cluster, Queue: *queue}); err != nil {
		return err
	}
	return manager.Start(ctrl.SetupSignalHandler())
}

// acceptsToken returns a check whether this replica can reach Willow, and may take items there. So `helm install --wait` and
// `kubectl get pods` show if it cannot work.
func acceptsToken(servers *willow.Client, queue string) healthz.Checker {
	return func(request *http.Request) error {
		reply, err := servers.Access().Can(request.Context(), willow.CanRequest{Permission: "items.take", Queue: queue})
		if err == nil && !reply.Allowed {
			err = errors.New(reply.Reason)
		}
		return err
	}
}

func clientOptions(caFile, tokenFile string) ([]willow.Option, error) {
	// If a node hangs, there must be time to ask another one before the leases of the running rollouts end.
	options := []willow.Option{willow.WithAttemptTimeout(time.Second)}
	if tokenFile != "" {
		options = append(options, willow.WithTokenFile(tokenFile))
	}
	if caFile != "" {
		roots, err := readCA(caFile)
		if err != nil {
			return nil, err
		}
		options = append(options, willow.WithTLS(&tls.Config{RootCAs: roots}))
	}
	return options, nil
}

// readCA reads a PEM file, or all those in a folder.
func readCA(path string) (*x509.CertPool, error) {
	files := []string{path}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		// Kubernetes has folders beside the files of a volume. Their names begin with two dots.
		if files, err = filepath.Glob(filepath.Join(path, "[^.]*")); err != nil {
			return nil, err
		}
	}
	roots, hasOne := x509.NewCertPool(), false
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		hasOne = roots.AppendCertsFromPEM(text) || hasOne
	}
	if !hasOne {
		return nil, fmt.Errorf("%s has no certificate: put the CA of the Willow servers there, as a PEM file", path)
	}
	return roots, nil
}
