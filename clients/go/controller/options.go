package controller

import (
	"context"
	"encoding"
	"encoding/json"
	"maps"
	"math"
	"os"
	"reflect"
	"runtime/debug"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	willow "github.com/willow-project/willow/clients/go"
)

const (
	// slotKey is the key whose value is the slot of an item.
	slotKey = "slot"
	// lookEvery is how often a replica asks how many items wait.
	lookEvery = 5 * time.Second
	// farewell is how long a program waits at its end until Willow knows what it has done.
	farewell = 2 * time.Second
	// defaultLease lets other replicas take over within 2 s after a crash.
	defaultLease = 1500 * time.Millisecond
	// defaultRemembered is how many keys a replica remembers by default. They take about 20 MB.
	defaultRemembered = 100_000
)

// An Option changes a queue.
type Option func(*options)

type options struct {
	controller, queue string
	// program is the main package of this program. Different controllers can have the same name.
	program string
	// isShared is set if the queue was named on purpose.
	isShared     bool
	keys         willow.KV
	findKeys     func(key any) willow.KV
	lease        time.Duration
	remembered   int
	anyReplica   bool
	request      willow.DequeueRequest
	log          logr.Logger
	afterLoss    func()
	aroundCreate func(ctx context.Context, create func(context.Context) error) error
}

// QueueName names the queue in Willow. The default is the name of the controller. If another program has a controller with the same
// name, one of them needs this option. Controllers in different clusters can share a queue if they have different [Keys].
func QueueName(name string) Option {
	return func(o *options) { o.queue, o.isShared = name, true }
}

// Keys adds key values to all items of this controller, such as willow.KV{"cluster": "eu-1"}. It then takes only items that have
// them. So rules can count the work of several clusters together. Before you change the keys of a controller, stop all its replicas:
// old and new ones would work on the same objects at the same time.
func Keys(keys willow.KV) Option { return func(o *options) { maps.Copy(o.keys, keys) } }

// KeysOf sets the key values of an item, by which people and rules find it. Different keys must have different key values. The
// default for a [reconcile.Request] is its namespace and name.
func KeysOf[T comparable](find func(key T) willow.KV) Option {
	return func(o *options) { o.findKeys = func(key any) willow.KV { return find(key.(T)) } }
}

// FairBy lets the values of a key take turns, such as "namespace". By default, the key with the highest priority goes first, and
// among equals the oldest. With turns, this is so within each value.
func FairBy(key string) Option { return func(o *options) { o.request.Order = willow.FairBy(key) } }

// Tolerate takes items from channels with these taints, too. For single keys, see [Tolerator].
func Tolerate(tolerations ...willow.Toleration) Option {
	return func(o *options) { o.request.Tolerations = append(o.request.Tolerations, tolerations...) }
}

// Lease sets after what time others take over the work of a replica that has crashed. The default is 1.5 s, and the least is 1 s.
// A replica that cannot reach Willow for this long loses its work to others, too, and may not notice before its work ends.
func Lease(lease time.Duration) Option { return func(o *options) { o.lease = max(time.Second, lease) } }

// ReplicaName names this replica for people. The default is the name of the host, which is that of the pod.
func ReplicaName(name string) Option { return func(o *options) { o.request.Consumer = name } }

// AnyReplica lets every replica work on every key. By default, a key stays with the same replica while that lives, because most
// reconcilers read from a cache, and the cache of another replica may be older. With this option, the reconciler must read from
// the API server instead, for example by the client of manager.GetAPIReader.
func AnyReplica() Option { return func(o *options) { o.anyReplica = true } }

// Remember sets how many keys a replica remembers, to add them again when it takes over from another one. The default is 100,000.
// The oldest are forgotten first. A change can only be lost if so many other keys were added while the replica failed that had to
// handle it.
func Remember(keys int) Option { return func(o *options) { o.remembered = max(1, keys) } }

// Logger sets where the queue says what goes wrong. The default is that of controller-runtime.
func Logger(log logr.Logger) Option { return func(o *options) { o.log = log } }

// AfterLoss sets a function that is called if the queue in Willow was deleted or restored: when there is a queue again, and before this
// replica takes items from it. The items that workers have at this time may be gone, and no longer count under limits. It must not block.
func AfterLoss(call func()) Option { return func(o *options) { o.afterLoss = call } }

// AroundCreate wraps the call that creates the queue if there is none. A replica makes it each time before it joins the others, and after
// a loss of the queue. Until the wrapper succeeds, the replica gets no more keys, and tries again. Calls can be concurrent.
func AroundCreate(wrap func(ctx context.Context, create func(context.Context) error) error) Option {
	return func(o *options) { o.aroundCreate = wrap }
}

// NewQueue returns a function for the option NewQueue of a controller. See the example of the package.
//
// The default rate limiter of a controller counts the failures of each key. Avoid limiters that also have a common bucket, such as
// workqueue.DefaultTypedControllerRateLimiter: a replica that takes over failing keys counts their failures again, which empties the
// bucket. To limit all keys together, use a rule of Willow.
func NewQueue(client *willow.Client, opts ...Option) NewQueueFunc[reconcile.Request] {
	return NewTypedQueue[reconcile.Request](client, opts...)
}

// A NewQueueFunc makes the queue of a controller when the controller starts.
type NewQueueFunc[T comparable] = func(
	controllerName string, rateLimiter workqueue.TypedRateLimiter[T],
) workqueue.TypedRateLimitingInterface[T]

// NewTypedQueue is [NewQueue] for controllers with keys of another type. It must be possible to write the keys as JSON, so all fields
// must be exported.
func NewTypedQueue[T comparable](client *willow.Client, opts ...Option) NewQueueFunc[T] {
	return func(controllerName string, rateLimiter workqueue.TypedRateLimiter[T]) workqueue.TypedRateLimitingInterface[T] {
		if hasHiddenFields(reflect.TypeFor[T]()) {
			panic("the keys of the queue " + controllerName + " have fields that are not exported, so JSON would lose them")
		}
		options := newOptions(controllerName, opts...)
		return newQueue(&remote{client: client, queue: client.Queue(options.queue), options: options}, rateLimiter, options)
	}
}

// hasHiddenFields reports whether different keys could have the same JSON.
func hasHiddenFields(key reflect.Type) bool {
	if key.Kind() != reflect.Struct || key.Implements(reflect.TypeFor[json.Marshaler]()) ||
		key.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return false
	}
	for i := range key.NumField() {
		if field := key.Field(i); !field.IsExported() && !field.Anonymous || hasHiddenFields(field.Type) {
			return true
		}
	}
	return false
}

func newOptions(controllerName string, opts ...Option) options {
	host, _ := os.Hostname()
	program := ""
	if build, isKnown := debug.ReadBuildInfo(); isKnown {
		program = build.Path
	}
	options := options{
		controller: controllerName, queue: controllerName, program: program, keys: willow.KV{}, findKeys: keysOf, lease: defaultLease, remembered: defaultRemembered,
		request: willow.DequeueRequest{Order: willow.OrderPriority, Consumer: host}, log: log.Log.WithName("willow"),
	}
	for _, change := range opts {
		change(&options)
	}
	options.request.Lease = willow.MillisOf(options.lease)
	return options
}

// keysOf returns the key values of common keys.
func keysOf(key any) willow.KV {
	switch key := key.(type) {
	case reconcile.Request:
		return keysOf(key.NamespacedName)
	case types.NamespacedName:
		if key.Namespace == "" {
			return willow.KV{"name": key.Name}
		}
		return willow.KV{"namespace": key.Namespace, "name": key.Name}
	case string:
		return willow.KV{"name": key}
	default:
		encoded, _ := json.Marshal(key)
		return willow.KV{"key": string(encoded)}
	}
}

// keyValues returns the key values of the item for a key.
func (o *options) keyValues(key any, slot int) willow.KV {
	keyValues := maps.Clone(o.keys)
	maps.Copy(keyValues, o.findKeys(key))
	keyValues[slotKey] = slot
	return keyValues
}

// query selects the items of these slots. It is nil for all items of the queue.
func (o *options) query(slots slotSet) *willow.Search {
	where := map[string]willow.Tests{}
	for key, value := range o.keys {
		where[key] = willow.Tests{Eq: value}
	}
	if slots != allSlots && !o.anyReplica {
		var list []any
		for slot := range slotCount {
			if slots.has(slot) {
				list = append(list, slot)
			}
		}
		where[slotKey] = willow.Tests{In: list}
	}
	if len(where) == 0 {
		return nil
	}
	return &willow.Search{Where: where}
}

func clampPriority(priority int) int32 {
	return int32(min(math.MaxInt32, max(math.MinInt32, priority)))
}
