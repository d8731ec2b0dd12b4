// Package policy has what the API document prescribes for all clients: batching, prefetch, retries and cancellation.
package policy

// RetryKind says what can happen if a refused call is sent again, unchanged.
type RetryKind int

const (
	// RetryNever: it will be refused again.
	RetryNever RetryKind = iota
	// RetryByCaller: it may succeed later. Only the caller knows whether to wait for that.
	RetryByCaller
	// RetrySoon: it will probably succeed in a moment.
	RetrySoon
	// RetryElsewhereOrLater: it may succeed at another server now, and at this one later.
	RetryElsewhereOrLater
	// RetryElsewhere: it may succeed at another server, but never at this one.
	RetryElsewhere
	// RetryRestart: this server is shutting down. It may succeed at another one now, and at this one later.
	RetryRestart
	// RetryElection: it may succeed as soon as the cluster has elected a leader. This takes a few seconds.
	RetryElection
)
