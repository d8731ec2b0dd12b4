package transport

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/http"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/willow-project/willow/clients/go/internal/values"
)

// This file sends the calls of a partitioned space to the leader of their partition, as clients/POLICY.md specifies. Every
// node routes, so a wrong guess costs only a hop.

const (
	// mapRefreshSoon is the delay of the first refresh, which spares short-lived programs the request, and of one after a failure.
	mapRefreshSoon          = time.Second
	MapRefresh              = 10 * time.Second
	mapRefreshUnpartitioned = time.Minute
	mapRefreshTimeout       = 5 * time.Second
	// maxSpaces is how many spaces a client remembers.
	maxSpaces = 1024
)

// A routeCache has what a client knows about the partitions of its spaces.
type routeCache struct {
	mutex   sync.Mutex
	bySpace map[string]routing
}

// partitionMap has the fields of GET /v1/partitions that routing needs.
type partitionMap struct {
	Key        string      `json:"key"`
	Ranges     []hashRange `json:"ranges"`
	Partitions []struct {
		Index     uint32 `json:"index"`
		LeaderURL string `json:"leader_url"`
	} `json:"partitions"`
}

type hashRange struct {
	First     uint64 `json:"first"`
	Partition uint32 `json:"partition"`
}

type routing struct {
	// Empty if the space is not known to be partitioned.
	key    string
	ranges []hashRange
	// The index of each partition's leader, if that is one of the client's servers.
	leaders   map[uint32]int64
	refreshAt time.Time
}

// get also reports whether the caller has to start a refresh.
func (r *routeCache) get(space string) (known routing, isDue bool) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	known, exists := r.bySpace[space]
	switch now := time.Now(); {
	case !exists:
		if r.bySpace == nil || len(r.bySpace) >= maxSpaces {
			r.bySpace = map[string]routing{}
		}
		known.refreshAt = now.Add(mapRefreshSoon)
	case now.Before(known.refreshAt):
		return known, false
	default:
		known.refreshAt = now.Add(MapRefresh)
	}
	r.bySpace[space] = known
	return known, exists
}

func (r *routeCache) put(space string, known routing, lifetime time.Duration) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	known.refreshAt = time.Now().Add(lifetime)
	r.bySpace[space] = known
}

func (r *routeCache) refreshSoon(space string) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if known := r.bySpace[space]; known.key != "" && time.Until(known.refreshAt) > mapRefreshSoon {
		known.refreshAt = time.Now().Add(mapRefreshSoon)
		r.bySpace[space] = known
	}
}

// serverFor returns the index of the leader of the call's partition if it is known and works, or else of the current server.
func (t *Transport) serverFor(call *Request) int64 {
	current := t.index.Load()
	if len(t.servers) < 2 || call.Space == "" || call.Space == "default" || call.Space == "-" {
		return current
	}
	known, isDue := t.routes.get(call.Space)
	if isDue {
		go t.RefreshRoutes(call.Space)
	}
	if len(known.leaders) == 0 {
		return current
	}
	hash, ok := call.partitionHash(known.key)
	after := sort.Search(len(known.ranges), func(i int) bool { return known.ranges[i].First > uint64(hash) })
	if !ok || after == 0 {
		return current
	}
	if leader, ok := known.leaders[known.ranges[after-1].Partition]; ok && !t.servers[leader].hasFailed.Load() {
		return leader
	}
	return current
}

// RefreshRoutes reads the partition map of a space, and probes the servers that have failed.
func (t *Transport) RefreshRoutes(space string) {
	ctx, call := context.Background(), new(NewRequest("GET /v1/partitions"))
	call.Space = space
	call.SetParameter("consistency", "stale")
	body, failed := t.attempt(ctx, t.index.Load(), call, mapRefreshTimeout)
	if failed != nil && failed.failsOver {
		return
	}
	var reply partitionMap
	if json.Unmarshal(body, &reply) != nil || reply.Key == "" {
		t.routes.put(space, routing{}, mapRefreshUnpartitioned)
		return
	}
	leaders := map[uint32]int64{}
	for _, partition := range reply.Partitions {
		if index := t.indexOf(strings.TrimRight(partition.LeaderURL, "/")); index >= 0 {
			leaders[partition.Index] = int64(index)
		}
	}
	t.routes.put(space, routing{key: reply.Key, ranges: reply.Ranges, leaders: leaders}, MapRefresh)
	for _, server := range t.servers {
		if server.hasFailed.Load() {
			probe := t.exchange(ctx, time.Now().Add(mapRefreshTimeout), server, call)
			server.hasFailed.Store(probe.err != nil || probe.response.StatusCode != http.StatusOK)
		}
	}
}

// A routingFields has the fields of a body that can name a value.
type routingFields struct {
	KeyValues           map[string]json.RawMessage `json:"key_values"`
	RequestID           string                     `json:"request_id"`
	Items, Locks        [1]*routingFields
	Entries             []routingFields
	Item, Session, Hold string
	Query               struct {
		Where map[string]struct{ Eq json.RawMessage }
	}
}

func (r *Request) partitionHash(key string) (uint32, bool) {
	if len(r.Arguments) == 2 && strings.Contains(r.Path, "/items/") {
		return hashInID(r.Arguments[1])
	}
	subject := new(routingFields)
	// A field of another type stays empty, such as the hold of an increment.
	_ = json.Unmarshal(r.Body, subject)
	if strings.HasSuffix(r.Path, "/dequeue") {
		if hash, ok := hashOfValue(subject.Query.Where[key].Eq); ok {
			return hash, true
		}
		// Workers for all values are spread over the leaders.
		return hashOfText("s" + cmp.Or(subject.RequestID, r.Key)), true
	}
	for _, entry := range subject.Entries {
		if value, ok := entry.KeyValues[key]; ok {
			return hashOfValue(value)
		}
	}
	if subject = cmp.Or(subject.Items[0], subject.Locks[0], subject); subject.KeyValues != nil {
		return hashOfValue(subject.KeyValues[key])
	}
	return hashInID(cmp.Or(subject.Item, subject.Session, subject.Hold))
}

// hashInID returns bytes 9 to 12 of the id of an item, a hold or a session.
func hashInID(id string) (uint32, bool) {
	if len(id) != 36 {
		return 0, false
	}
	hash, err := strconv.ParseUint(id[21:23]+id[24:30], 16, 32)
	return uint32(hash), err == nil
}

func hashOfValue(encoded json.RawMessage) (uint32, bool) {
	if len(encoded) == 0 {
		return 0, false
	}
	switch value, _ := values.Decode(encoded); value := value.(type) {
	case string:
		return hashOfText("s" + value), true
	case int, int8, int16, int32, int64, uint, uint8, uint16, uint32, uint64:
		return hashOfText(fmt.Sprintf("n%d", value)), true
	}
	return 0, false
}

// hashOfText is FNV-1a, then the finalizer of MurmurHash3.
func hashOfText(text string) uint32 {
	hasher := fnv.New32a()
	_, _ = hasher.Write([]byte(text))
	hash := hasher.Sum32()
	hash = (hash ^ hash>>16) * 0x85ebca6b
	hash = (hash ^ hash>>13) * 0xc2b2ae35
	return hash ^ hash>>16
}
