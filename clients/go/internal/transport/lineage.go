package transport

import "sync/atomic"

const (
	clusterHeader = "Willow-Cluster"
	// The length of a cluster id, and of its first part, which all restores of a cluster share.
	clusterIDLength, familyLength = 36, 13
)

// A lineage remembers the newest restored cluster that has responded, so that older ones refuse this client: see
// clients/POLICY.md.
type lineage struct{ id atomic.Pointer[string] }

// newest returns the value of the request header. It is empty until a restored cluster has responded.
func (l *lineage) newest() string {
	if id := l.id.Load(); id != nil {
		return *id
	}
	return ""
}

// note takes the header of a response, unless that comes from an earlier restore.
func (l *lineage) note(header string) {
	for len(header) == clusterIDLength {
		known := l.id.Load()
		if known != nil && header <= *known && header[:familyLength] == (*known)[:familyLength] {
			return
		}
		// Only this copy escapes to the heap.
		if id := header; l.id.CompareAndSwap(known, &id) {
			return
		}
	}
}
