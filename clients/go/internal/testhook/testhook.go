// Package testhook lets the tests in other folders reach what package willow does not publish.
package testhook

import "github.com/willow-project/willow/clients/go/internal/transport"

// Transport returns the transport of a *willow.Client. Package willow sets it.
var Transport func(client any) *transport.Transport
