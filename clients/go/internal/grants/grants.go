// Package grants finds out what a controller is not allowed to do in Willow.
package grants

import (
	"cmp"
	"context"
	"fmt"

	willow "github.com/willow-project/willow/clients/go"
)

// A Need is something that a controller has to do.
type Need struct {
	willow.CanRequest
	// Grant has the options of `willow access grant` that allow it. Logs are JSON, so it should have no double quotes.
	Grant string
}

// LockNeed is the need for the lock by which the replicas of a controller know each other.
func LockNeed(lock willow.KV) Need {
	return Need{willow.CanRequest{Permission: "locks.use", KeyValues: lock}, "--allow locks.read,locks.use --where 'controller exists'"}
}

// Cure says what to do about the first of these needs that is not allowed. It is empty if all are.
func Cure(ctx context.Context, servers *willow.Client, needs ...Need) (string, error) {
	for _, need := range needs {
		need.Space = cmp.Or(need.Space, servers.SpaceName())
		reply, err := servers.Access().Can(ctx, need.CanRequest)
		if err != nil {
			return "", err
		}
		if !reply.Allowed {
			return fmt.Sprintf("the controller lacks the permission %s, until an administrator of Willow runs `willow access grant %s %s`",
				need.Permission, reply.Identity, need.Grant), nil
		}
	}
	return "", nil
}
