package willow

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
)

// A Page has some results of a query.
type Page[T any] struct {
	// The results, in the order of the query.
	Items []T `json:"items"`
	// Send this token with the same query to get the next page. It is empty only on the last page.
	NextPageToken string `json:"next_page_token,omitzero"`
	// How many resources match in all, if the query has Count.
	Count *Count `json:"count,omitzero"`
	// How the query was answered, if the query has Explain.
	Plan *Plan `json:"plan,omitzero"`
	// Keys in the query that none of the searched resources has. Check their spelling.
	UnknownKeys []string `json:"unknown_keys,omitzero"`
	// If there are no results: values in the query that something has with another type. Here, they have that type.
	OtherValues KV `json:"other_values,omitzero"`
	// Whether you may see only some of the resources, so that there may be others.
	Restricted bool `json:"restricted,omitzero"`
}

// A QueryOption changes a query for items.
type QueryOption func(*call)

// InStates selects items in these states.
func InStates(states ...ItemState) QueryOption {
	return func(call *call) {
		list := ""
		for i, state := range states {
			if i > 0 {
				list += ","
			}
			list += string(state)
		}
		call.parameter("states", list)
	}
}

// WithData includes the data of the items. Then a page may have fewer items.
func WithData() QueryOption {
	return func(call *call) { call.parameter("data", "true") }
}

// A finder gets the pages of one kind of resource.
type finder struct {
	client    *Client
	operation string
	arguments []string
	options   []QueryOption
}

// page gets one page of the matches. A nil search finds everything.
func page[T any](ctx context.Context, find finder, search *Search) (*Page[T], error) {
	if err := find.client.resolve(ctx, &search); err != nil {
		return nil, err
	}
	call := newCall(find.operation, find.arguments...)
	for _, option := range find.options {
		option(call)
	}
	if search != nil {
		call.json(search)
	}
	if search != nil && search.Pick != nil && search.Pick.RoundRobin != nil {
		// This moves a cursor, so a retry would skip results.
		return change[Page[T]](ctx, find.client, call, "")
	}
	return read[Page[T]](ctx, find.client, call)
}

// all gets all matches, page by page. A resource that exists during the whole time is found exactly once. After an
// error, it ends.
func all[T any](ctx context.Context, find finder, search *Search) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		next := new(Search)
		if search != nil {
			*next = *search
		}
		for {
			if err := find.client.resolve(ctx, &next); err != nil {
				yield(*new(T), err)
				return
			}
			found, err := page[T](ctx, find, next)
			if err != nil {
				yield(*new(T), err)
				return
			}
			if len(found.Items) == 0 && next.PageToken == "" {
				find.client.core.warnOfMismatches("a query finds nothing", found.UnknownKeys, found.OtherValues)
			}
			for _, item := range found.Items {
				if !yield(item, nil) {
					return
				}
			}
			if found.NextPageToken == "" {
				return
			}
			following := *next
			following.PageToken = found.NextPageToken
			next = &following
		}
	}
}

// ParseQuery lets a server read the text of a query. The other calls do this themselves.
func (c *Client) ParseQuery(ctx context.Context, text string) (*Search, error) {
	if known := c.core.queries.Get(text); known != nil {
		return known, nil
	}
	body, err := c.send(ctx, newCall("POST /v1/query/parse").json(ParseQueryRequest{Text: text}))
	if err != nil {
		return nil, err
	}
	// A field that this client does not know could be a condition. Without it, the query would match too much.
	var reply ParseQueryReply
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&reply); err != nil {
		return nil, fmt.Errorf("the server knows queries that this client does not: %w", err)
	}
	if mistake := reply.Mistake; mistake != nil {
		return nil, fmt.Errorf("the query %q: line %d, column %d: %s", text, mistake.Line, mistake.Column, mistake.Reason)
	}
	if reply.Query == nil {
		return nil, errors.New("the server did not answer with a query")
	}
	c.core.queries.Put(text, reply.Query)
	return reply.Query, nil
}

// resolve replaces a query that is only text by one with fields.
func (c *Client) resolve(ctx context.Context, search **Search) error {
	if *search == nil || (*search).text == "" {
		return nil
	}
	parsed, err := c.ParseQuery(ctx, (*search).text)
	if err == nil {
		*search = parsed
	}
	return err
}

// warnOfMismatches logs once what may be wrong with a query that finds nothing.
func (c *core) warnOfMismatches(what string, unknownKeys []string, otherValues KV) {
	c.queryWarnings.Warn(c.log, what, unknownKeys, otherValues)
}
