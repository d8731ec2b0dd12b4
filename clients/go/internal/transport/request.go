package transport

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"net/url"
	"strings"
	"time"

	"github.com/willow-project/willow/clients/go/internal/policy"
)

// A Request can be sent any number of times.
type Request struct {
	Method, Path string
	// What stands in the path instead of the parts in braces.
	Arguments  []string
	Parameters url.Values
	// The body as JSON, and the value that it encodes.
	Body    []byte
	Payload any
	// The space, or empty for the default one.
	Space string
	// The longest time for one of several servers, besides the time that the request waits.
	AttemptTimeout time.Duration

	// The request id that the client has made.
	Key string
	// The caller chose the request id, and may retry the call from elsewhere.
	HasOwnID bool
	IfMatch  string

	// How long the request asks the server to wait.
	Wait time.Duration
	// Returns the header Willow-Within for a try. A request that waits must have it.
	Within func(context.Context) string
	// The request continues a wait that a server knows.
	IsQueued bool

	// Whether the response has no end. Its body is then in Stream.
	IsStream bool
	Stream   *Stream
	// Where to resume a stream of events.
	LastEventID string

	// Set if a response was lost. A later refusal, such as that of a quota, does not say what became of the first try.
	HasLostResponse bool

	// The call may share a request with others.
	mayBatch bool
	// This is such a request.
	isBatch bool
}

// NewRequest makes a request for an operation, which is named as in the OpenAPI document. The arguments replace the parts in
// braces.
func NewRequest(operation string, arguments ...string) Request {
	method, path, _ := strings.Cut(operation, " ")
	for _, argument := range arguments {
		before, rest, _ := strings.Cut(path, "{")
		_, after, _ := strings.Cut(rest, "}")
		path = before + url.PathEscape(argument) + after
	}
	return Request{Method: method, Path: path, Arguments: arguments, mayBatch: policy.Batched[operation]}
}

// SetParameter sets a parameter of the URL, unless the value is empty.
func (r *Request) SetParameter(name, value string) {
	if value != "" {
		if r.Parameters == nil {
			r.Parameters = url.Values{}
		}
		r.Parameters.Set(name, value)
	}
}

// NewUUID returns a random UUID (RFC 9562, version 4).
func NewUUID() string {
	var random [16]byte
	// This never fails: see the documentation of crypto/rand.
	_, _ = rand.Read(random[:])
	random[6] = random[6]&0x0f | 0x40
	random[8] = random[8]&0x3f | 0x80
	digits := hex.EncodeToString(random[:])
	return digits[:8] + "-" + digits[8:12] + "-" + digits[12:16] + "-" + digits[16:20] + "-" + digits[20:]
}
