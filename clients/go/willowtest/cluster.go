package willowtest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

// dataGroup is the Raft group that has the data of a new cluster.
const dataGroup = 1

// A Cluster is several servers that replace each other.
type Cluster struct {
	// Its servers, by index.
	Nodes []*Server
}

// StartCluster starts a cluster, and waits until all of its nodes vote. The end of the test stops it.
func StartCluster(t testing.TB, nodes int) *Cluster {
	t.Helper()
	peers := make([]string, nodes)
	for i := range peers {
		address, err := freeAddress()
		check(t, err)
		peers[i] = address
	}
	cluster := new(Cluster)
	for i, peer := range peers {
		address, err := freeAddress()
		check(t, err)
		arguments := []string{"--listen", address, "--peer-listen", peer, "--peer-insecure", "--join", strings.Join(without(peers, i), ",")}
		if i == 0 {
			arguments = append(arguments, "--bootstrap")
		}
		node, err := launch(t.TempDir(), arguments)
		check(t, err)
		t.Cleanup(node.stop)
		cluster.Nodes = append(cluster.Nodes, node)
	}
	for _, node := range cluster.Nodes {
		check(t, node.waitUntilReady())
	}
	cluster.waitFor(t, "all nodes to vote", func(roles map[string]willow.NodeRole) bool {
		votes := 0
		for _, role := range roles {
			if role == willow.NodeRoleLeader || role == willow.NodeRoleFollower {
				votes++
			}
		}
		return votes == nodes
	})
	return cluster
}

func without(peers []string, index int) []string {
	others := append([]string{}, peers[:index]...)
	return append(others, peers[index+1:]...)
}

// URLs returns the addresses of all nodes, separated by commas, as [willow.New] accepts them.
func (c *Cluster) URLs() string {
	urls := make([]string, len(c.Nodes))
	for i, node := range c.Nodes {
		urls[i] = node.URL
	}
	return strings.Join(urls, ",")
}

// Client returns a client of all nodes. The end of the test closes it.
func (c *Cluster) Client(t testing.TB, options ...willow.Option) *willow.Client {
	t.Helper()
	return newClient(t, c.URLs(), options)
}

// Leader returns the node that leads. It waits until there is one.
func (c *Cluster) Leader(t testing.TB) *Server {
	t.Helper()
	var leader *Server
	c.waitFor(t, "a leader", func(roles map[string]willow.NodeRole) bool {
		for _, node := range c.Nodes {
			if roles[node.URL] == willow.NodeRoleLeader {
				leader = node
			}
		}
		return leader != nil
	})
	return leader
}

// waitFor waits until the roles of the nodes that work, by their URLs, are as they should be.
func (c *Cluster) waitFor(t testing.TB, what string, is func(map[string]willow.NodeRole) bool) {
	t.Helper()
	var last error
	for began := time.Now(); time.Since(began) < startTimeout; time.Sleep(pollInterval) {
		for _, node := range c.Nodes {
			roles, err := rolesSeenBy(node)
			if last = err; err != nil {
				continue
			}
			if is(roles) {
				return
			}
			break
		}
	}
	t.Fatalf("timed out waiting for %s: %v", what, last)
}

func rolesSeenBy(node *Server) (map[string]willow.NodeRole, error) {
	if node.process.HasEnded() {
		return nil, fmt.Errorf("%s has ended", node.URL)
	}
	body, err := get(node.URL + "/v1/cluster")
	if err != nil {
		return nil, err
	}
	var cluster willow.ClusterInfo
	if err := json.Unmarshal(body, &cluster); err != nil {
		return nil, err
	}
	roles := map[string]willow.NodeRole{}
	for _, node := range cluster.Nodes {
		for _, part := range node.Groups {
			if part.Group == dataGroup && node.Health == willow.HealthStateReady {
				roles[node.ClientURL] = part.Role
			}
		}
	}
	return roles, nil
}
