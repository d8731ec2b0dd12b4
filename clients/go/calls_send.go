package willow

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/willow-project/willow/clients/go/internal/policy"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

// A call is a request, and what this layer has to know about it.
type call struct {
	transport.Request
	// Why the body could not be encoded.
	err error
	// Whether it waits for the result of an item.
	isForResult bool
	// The call may be granted something, which must be released if the response is lost.
	isGrant bool
}

// newCall makes a call of an operation, which is named as in the OpenAPI document. The arguments replace the parts in
// braces.
func newCall(operation string, arguments ...string) *call {
	return &call{Request: transport.NewRequest(operation, arguments...), isGrant: policy.Granting[operation]}
}

func (c *call) json(body any) *call {
	c.Payload = body
	c.Body, c.err = encode(body)
	return c
}

func (c *call) parameter(name, value string) *call {
	c.SetParameter(name, value)
	return c
}

// waits marks a call that asks the server to wait.
func (c *call) waits(wait Millis) *call {
	c.Wait = wait.Duration()
	return c
}

// encode writes a line of JSON without escapes for HTML.
func encode(value any) ([]byte, error) {
	var encoded bytes.Buffer
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return encoded.Bytes(), err
}

// A CallOption changes one call.
type CallOption func(*call)

// IfRevision lets a change fail with [ErrRevisionMismatch] if the resource has another revision now.
func IfRevision(revision uint64) CallOption {
	return func(call *call) { call.IfMatch = fmt.Sprintf("%q", fmt.Sprint(revision)) }
}

// A WaitOption is made by [Wait].
type WaitOption time.Duration

// Wait waits for at most this time, up to 30 days. By default, a call does not wait.
func Wait(duration time.Duration) WaitOption { return WaitOption(duration) }

// send sends a call, with retries, and returns the body of the response. A change must have a request id.
func (c *Client) send(ctx context.Context, call *call) ([]byte, error) {
	if call.err != nil {
		return nil, call.err
	}
	call.Space, call.AttemptTimeout = c.space, c.attemptTimeout
	if call.Wait > 0 {
		call.Within = func(ctx context.Context) string { return c.within(ctx, call) }
	}
	return c.core.transport.Send(ctx, &call.Request)
}

// sendOnce makes one try of a call that has no Wait, and waits for the response for at most this time.
func (c *Client) sendOnce(ctx context.Context, call *call, limit time.Duration) ([]byte, error) {
	call.Space = c.space
	return c.core.transport.SendOnce(ctx, &call.Request, limit)
}

// read sends a read of something in a space, and decodes the response.
func read[T any](ctx context.Context, c *Client, call *call) (*T, error) {
	if c.isStale {
		call.parameter("consistency", "stale")
	}
	return sendIdempotent[T](ctx, c, call)
}

// sendIdempotent sends a call that is safe to retry, such as a heartbeat, and decodes the response.
func sendIdempotent[T any](ctx context.Context, c *Client, call *call) (*T, error) {
	body, err := c.send(ctx, call)
	if err != nil {
		return nil, err
	}
	return decode[T](c, body)
}

// change sends a change, and decodes the response. requestID is the one in the body. If the body has none, the client
// makes one. The server then recognizes a retry, and gives the recorded response.
func change[T any](ctx context.Context, c *Client, call *call, requestID string, options ...CallOption) (*T, error) {
	for _, option := range options {
		option(call)
	}
	call.HasOwnID = requestID != ""
	if !call.HasOwnID {
		call.Key = transport.NewUUID()
	}
	body, err := c.send(ctx, call)
	var reply *T
	if err == nil {
		reply, err = decode[T](c, body)
	}
	if call.isGrant && !call.HasOwnID && (!hadNoEffect(err) || err != nil && call.HasLostResponse) {
		c.cancelInBackground(call.Key)
	}
	return reply, err
}

func decode[T any](c *Client, body []byte) (*T, error) {
	reply := new(T)
	// The most frequent replies have no untyped numbers, so they need no decoder with its copy of the body.
	switch any(reply).(type) {
	case *EnqueueReply, *SettleReply:
		if json.Unmarshal(body, reply) == nil {
			return reply, nil
		}
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	// Otherwise, large numbers in the data of a Schedule would be rounded.
	decoder.UseNumber()
	if err := decoder.Decode(reply); err != nil {
		return nil, &ReplyError{Server: c.core.transport.CurrentURL(), Err: err}
	}
	return reply, nil
}

// CancelRequest ends the waiting call that has this request id, or takes back what it was granted. If the call arrives
// only after this, it is refused.
//
// The client does this itself for calls without a request id of their own, if their context ends.
func (c *Client) CancelRequest(ctx context.Context, requestID string) (*CancelReply, error) {
	call := newCall("POST /v1/requests/cancel").json(CancelRequest{RequestID: requestID})
	call.HasOwnID = true
	return sendIdempotent[CancelReply](ctx, c, call)
}

// cancelInBackground gives back what a call without a response may have been granted. No other client knows its request id,
// so no client can retry the call.
func (c *Client) cancelInBackground(key string) {
	c.core.background.Go("cancel a call", func(ctx context.Context) error {
		_, err := c.send(ctx, newCall("POST /v1/requests/cancel").json(CancelRequest{RequestID: key}))
		return err
	})
}

// hadNoEffect reports whether it is certain that a failed call was granted nothing.
func hadNoEffect(err error) bool {
	if err == nil {
		return true
	}
	refusal := asRefusal(err)
	return refusal != nil && transport.HadNoEffect(string(refusal.Code), refusal.Status)
}
