package controller

import willow "github.com/willow-project/willow/clients/go"

// A Leaver is a queue whose items can stay in flight when their replica stops. The queues of this package are Leavers.
//
// This is for work that goes on while no worker looks at it, such as a rollout. If its item returned to the queue, another one could
// begin beside it. Instead, store the item where other replicas find it, and let them renew its lease and end it.
type Leaver[T comparable] interface {
	// Item returns the item of a key that a worker of this replica has.
	Item(key T) (item willow.Delivered, hasIt bool)
	// Leave lets the item of a key stay in flight when its worker calls Done. It stays so until a client settles it, or its lease ends.
	Leave(key T)
}

var _ Leaver[string] = &queue[string]{}

// Item returns the item of a key that a worker of this replica has.
func (q *queue[T]) Item(key T) (item willow.Delivered, hasIt bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	held := q.held[key]
	if held == nil || !held.begun {
		return item, false
	}
	return willow.Delivered{Item: held.item, LeaseToken: held.token}, true
}

// Leave lets the item of a key stay in flight when its worker calls Done.
func (q *queue[T]) Leave(key T) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if held := q.held[key]; held != nil {
		held.isLeft = true
	}
}
