package limits

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	toolscache "k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/log"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/grants"
	"github.com/willow-project/willow/clients/go/internal/wait"
)

const (
	// lookEvery is how often the controller looks whether a rule was changed. This is one small call.
	lookEvery = 10 * time.Second
	// installedEvery is how often it looks whether limits are defined in Kubernetes, as long as they are not.
	installedEvery = time.Minute
	// electionWait is how long a replica waits for its turn, before it tries again.
	electionWait = 5 * time.Minute
	// lease is after what time another replica takes over from one that has crashed.
	lease = 10 * time.Second
)

// errNotInstalled means that Kubernetes knows no limits.
var errNotInstalled = errors.New(
	"the definition limits.willow.dev is missing in Kubernetes, or the controller must not read it; install its chart again")

// keeper elects one replica, which keeps the rules as the objects say.
type keeper struct {
	objects  client.Client
	uncached client.Reader
	cache    cache.Cache
	events   events.EventRecorder
	servers  *willow.Client
	// queue is that of the rollouts.
	queue string
	// lock elects the replica.
	lock willow.KV
	// namespace is that of the record.
	namespace string
	// woken gets a value when an object has changed.
	woken chan struct{}
	now   func() time.Time
}

// NeedLeaderElection is false, because a lock in Willow elects the replica.
func (k *keeper) NeedLeaderElection() bool { return false }

// Start runs until ctx ends.
func (k *keeper) Start(ctx context.Context) error {
	said := ""
	for ctx.Err() == nil {
		err := k.run(ctx)
		if ctx.Err() != nil || errors.Is(err, willow.ErrLockHeld) {
			// Another replica does it.
			continue
		}
		pause := lookEvery
		if errors.Is(err, errNotInstalled) {
			pause = installedEvery
		} else if err != nil {
			k.reportAbsence(ctx, err)
		}
		if err != nil && err.Error() != said {
			said = err.Error()
			log.FromContext(ctx).Info("does not keep the limits of Kubernetes now, and tries again", "reason", said)
		}
		wait.For(ctx.Done(), pause)
	}
	return nil
}

// run waits until this replica is elected, and then keeps the rules until something fails.
func (k *keeper) run(ctx context.Context) error {
	if err := k.checkInstalled(ctx); err != nil {
		return err
	}
	informer, err := k.cache.GetInformer(ctx, newObject())
	if err != nil {
		return err
	}
	wake := func(any) { k.wake() }
	update := func(before, after any) {
		// Otherwise, it would wake itself by each status.
		if before.(client.Object).GetGeneration() != after.(client.Object).GetGeneration() {
			k.wake()
		}
	}
	handler, err := informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{AddFunc: wake, UpdateFunc: update, DeleteFunc: wake})
	if err != nil {
		return err
	}
	defer func() { _ = informer.RemoveEventHandler(handler) }()
	if err := k.checkGrants(ctx); err != nil {
		return err
	}
	record, err := k.loadRecord(ctx)
	if err != nil {
		return err
	}
	// Clusters can have the same name, but not the same record.
	lock := maps.Clone(k.lock)
	lock["record"] = string(record.stored.UID)
	err = k.servers.WithLock(ctx, lock, func(ctx context.Context, _ *willow.Lock) error {
		// The replica before may have changed it.
		record, err := k.loadRecord(ctx)
		if err != nil {
			return err
		}
		return k.newTerm(record).keep(ctx)
	}, willow.Wait(electionWait), willow.Lease(lease))
	if errors.Is(err, errNotInstalled) {
		// Otherwise, the cache would complain for ever.
		return errors.Join(err, k.cache.RemoveInformer(ctx, newObject()))
	}
	return err
}

func (k *keeper) wake() {
	select {
	case k.woken <- struct{}{}:
	default:
	}
}

// checkInstalled fails if limits are not defined in Kubernetes, or soon will not be.
func (k *keeper) checkInstalled(ctx context.Context) error {
	definition := &unstructured.Unstructured{}
	definition.SetGroupVersionKind(schema.GroupVersionKind{Group: "apiextensions.k8s.io", Version: "v1", Kind: "CustomResourceDefinition"})
	err := k.uncached.Get(ctx, client.ObjectKey{Name: "limits." + kind.Group}, definition)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) || err == nil && definition.GetDeletionTimestamp() != nil {
		return errNotInstalled
	}
	return err
}

// checkGrants fails if the controller lacks a permission in Willow, and names the command that grants it.
func (k *keeper) checkGrants(ctx context.Context) error {
	needs := []grants.Need{grants.LockNeed(k.lock)}
	for _, permission := range []string{"limits.read", "limits.manage"} {
		needs = append(needs, grants.Need{CanRequest: willow.CanRequest{Permission: permission}, Grant: "--allow limits.read,limits.manage"})
	}
	cure, err := grants.Cure(ctx, k.servers, needs...)
	if cure != "" {
		return errors.New(cure)
	}
	return err
}

func newObject() *unstructured.Unstructured {
	object := &unstructured.Unstructured{}
	object.SetGroupVersionKind(kind)
	return object
}

// list returns all objects, from the cache.
func (k *keeper) list(ctx context.Context) ([]unstructured.Unstructured, error) {
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(kind)
	if err := k.objects.List(ctx, list); err != nil {
		return nil, fmt.Errorf("cannot list the limits in Kubernetes: %w", err)
	}
	return list.Items, nil
}
