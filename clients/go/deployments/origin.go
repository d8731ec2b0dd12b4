package deployments

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	willow "github.com/willow-project/willow/clients/go"
	willowqueue "github.com/willow-project/willow/clients/go/controller"
)

// notRestored describes data that comes from no backup.
const notRestored = "not restored"

// origin says where Willow's data comes from. It is zero if that is unknown.
type origin struct {
	// restore differs for each restore.
	restore string
	// cluster is the id of Willow's cluster. Earlier releases of Willow and of the controller leave it out.
	cluster willow.ID
}

// state is what Willow says about the data of the queue.
type state struct {
	origin
	// asOf is the time that the backup showed. It is empty if the backup may lack the queue, and so all its freezes.
	asOf string
	// restoredAt is the time of the restore, if its clock was right.
	restoredAt time.Time
	// queue is nil if there is none.
	queue *willow.QueueInfo
}

// instance differs for each queue that a controller of this release has created. It is empty for others.
func (s state) instance() string {
	instance, _ := s.queue.KeyValues[willowqueue.InstanceKey].(string)
	return instance
}

func (r *rollouts) readState(ctx context.Context) (state, error) {
	overview, err := r.servers.Overview(ctx)
	if err != nil {
		return state{}, err
	}
	r.restores.addsTaints.Store(overview.ClusterID != "")
	queue, err := r.queue.Get(ctx)
	if err != nil && !errors.Is(err, willow.ErrQueueNotFound) {
		return state{}, err
	}
	found, restored := state{origin: origin{restore: notRestored, cluster: overview.ClusterID}, queue: queue}, overview.Restored
	// An isolated queue can lose data by itself.
	if queue != nil && queue.Restored != nil && (restored == nil || queue.Restored.Revision > restored.Revision) {
		restored = queue.Restored
	}
	if restored != nil {
		found.restore = fmt.Sprintf("restored at revision %d", restored.Revision)
		found.restoredAt = time.UnixMicro(int64(restored.Revision))
		if queue != nil && queue.Revision < restored.Revision {
			found.asOf = time.UnixMilli(int64(restored.AsOf)).UTC().Format(time.RFC3339)
		}
	}
	return found, nil
}

// replaces reports whether this is known to be other data than the last.
func (o origin) replaces(last origin) bool {
	return last.restore != "" && last.restore != o.restore || last.cluster != "" && o.cluster != "" && last.cluster != o.cluster
}

// covers reports whether this says all that the other origin says.
func (o origin) covers(other origin) bool {
	return o.restore == other.restore && (other.cluster == "" || o.cluster == other.cluster)
}

// clusterKey has the id in the record, because earlier releases compare the whole value of the main key. Its value repeats that one, so
// that it no longer counts once they have noticed a restore.
func clusterKey(key string) string { return "_cluster." + key }

// originIn reads a record, which may be nil.
func originIn(record *unstructured.Unstructured, key string) origin {
	if record == nil {
		return origin{}
	}
	restore, _, _ := unstructured.NestedString(record.Object, "data", key)
	both, _, _ := unstructured.NestedString(record.Object, "data", clusterKey(key))
	if cluster, isCurrent := strings.CutPrefix(both, restore+", "); isCurrent {
		return origin{restore: restore, cluster: willow.ID(cluster)}
	}
	return origin{restore: restore}
}

// fields are what [originIn] reads.
func (o origin) fields(key string) map[string]string {
	return map[string]string{key: o.restore, clusterKey(key): o.restore + ", " + string(o.cluster)}
}
