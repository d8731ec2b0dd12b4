package e2e

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"
)

// recorder is told about each reconcile, before it begins and when it ends.
type recorder struct {
	t      *testing.T
	server *httptest.Server
	mu     sync.Mutex
	// running has the replica that works on an object.
	running map[string]string
	dead    map[string]bool
	// seen has the newest version that a successful reconcile has seen last.
	seen map[string]int
	// begun has the times at which the work on an object began.
	begun map[string][]time.Time
	total int
}

func newRecorder(t *testing.T) *recorder {
	r := &recorder{
		t: t, running: map[string]string{}, dead: map[string]bool{}, seen: map[string]int{}, begun: map[string][]time.Time{},
	}
	r.server = httptest.NewServer(http.HandlerFunc(r.record))
	t.Cleanup(r.server.Close)
	return r
}

func (r *recorder) record(_ http.ResponseWriter, request *http.Request) {
	query := request.URL.Query()
	object, replica := query.Get("object"), query.Get("replica")
	version, _ := strconv.Atoi(query.Get("version"))
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.dead[replica] {
		return
	}
	switch request.URL.Path {
	case "/begin":
		if other, runs := r.running[object]; runs {
			r.t.Errorf("%s and %s work on %s at the same time", other, replica, object)
		}
		r.running[object] = replica
		r.begun[object] = append(r.begun[object], time.Now())
		r.total++
	case "/end":
		delete(r.running, object)
		if query.Get("failed") == "" {
			r.seen[object] = version
		}
	}
}

// killed says that a replica does nothing any more.
func (r *recorder) killed(replica string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dead[replica] = true
	maps.DeleteFunc(r.running, func(_, other string) bool { return other == replica })
}

// behind returns objects whose newest version no replica has reconciled.
func (r *recorder) behind(versions map[string]int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var behind []string
	for object, version := range versions {
		if r.seen[object] != version {
			behind = append(behind, fmt.Sprintf("%s has version %d, seen was %d", object, version, r.seen[object]))
		}
	}
	slices.Sort(behind)
	return behind
}

// times returns when the work on an object began.
func (r *recorder) times(object string) []time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.begun[object])
}

// tell reports something to the recorder at this address, and waits until it knows.
func tell(address, what string, values url.Values) error {
	response, err := http.Get(address + what + "?" + values.Encode())
	if err != nil {
		return err
	}
	return response.Body.Close()
}
