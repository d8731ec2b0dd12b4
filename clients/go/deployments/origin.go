package deployments

import (
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	willow "github.com/willow-project/willow/clients/go"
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

// originOf also returns the time that the backup showed.
func originOf(overview *willow.Overview) (_ origin, asOf string) {
	if overview.Restored == nil {
		return origin{restore: notRestored, cluster: overview.ClusterID}, ""
	}
	asOf = time.UnixMilli(int64(overview.Restored.AsOf)).UTC().Format(time.RFC3339)
	return origin{restore: fmt.Sprintf("restored at revision %d", overview.Restored.Revision), cluster: overview.ClusterID}, asOf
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
