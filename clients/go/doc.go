// Package willow is the Go client of Willow, a server that coordinates programs by locks, limits and a work queue.
//
//	client, err := willow.New("http://127.0.0.1:7070")
//	…
//	err = client.WithLock(ctx, willow.KV{"deploy": "web"}, func(ctx context.Context, lock *willow.Lock) error {
//		return deploy(ctx, lock.Token()) // ctx ends when the lock is lost
//	}, willow.Wait(30*time.Second))
//
// # What there is
//
//   - [Client.WithLock], [Client.Lock] and [Client.Hold] keep a lock or a share of the limits, and renew its lease.
//   - [Client.Worker] takes items from a queue, and works on several at the same time.
//   - [Queue.Result] waits until an item is done, and returns what its worker has made.
//   - [Client.Queue], [Client.Locks], [Client.Rules] and others have one method for each call of the API. Their requests
//     and answers have the fields of the API. Every server describes it at /docs.
//   - [Queue.ExplainItem] says why an item does not run, and [Client.Locks] who has a lock.
//
// The file example_test.go has complete programs.
//
// # Errors
//
// A refusal by the server is an [Error] with a stable code. Ask for a code with errors.Is, and for facts with
// errors.As:
//
//	var held *willow.LockHeldError
//	if errors.As(err, &held) {
//		fmt.Println("held by", held.Holders[0].Owner)
//	}
//
// Programs that create their queue or their rules at each start ignore [ErrAlreadyExists]. The settings then stay as
// they are.
//
// The client retries a call only if the error says that this may help. Each change has a request id, by which the
// server recognizes a retry. So nothing is done twice, even if a server fails and another one continues.
//
// # Contexts
//
// If the context of a call ends while the call waits for a lock, for capacity or for items, the client tells the server in
// the background, so that others get their turn at once. Call [Client.Close] before your program ends.
package willow
