package conformance_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A proxy stands between the client and a server, and causes faults.
type proxy struct {
	url string
	// Whether the connection breaks as soon as the next reply comes.
	losesReply atomic.Bool
	// How late replies come, in ns.
	delay atomic.Int64
	// The reply to all calls, instead of the server's.
	always atomic.Pointer[[]byte]
	// Whether the client has sent POST /v1/calls, and whether the server has responded with 413.
	sawBatch, sawTooLarge atomic.Bool
}

// Write inspects what the client sends.
func (p *proxy) Write(part []byte) (int, error) {
	if bytes.Contains(part, []byte("/v1/calls HTTP/")) {
		p.sawBatch.Store(true)
	}
	return len(part), nil
}

func startProxy(t *testing.T, server string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	proxy := &proxy{url: "http://" + listener.Addr().String()}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go proxy.connect(client, strings.TrimPrefix(server, "http://"))
		}
	}()
	return proxy
}

func (p *proxy) connect(client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, io.TeeReader(client, p))
	}()
	part := make([]byte, 64<<10)
	for {
		length, err := server.Read(part)
		if err != nil || p.losesReply.CompareAndSwap(true, false) {
			return
		}
		if bytes.HasPrefix(part[:length], []byte("HTTP/1.1 413")) {
			p.sawTooLarge.Store(true)
		}
		if always := p.always.Load(); always != nil {
			_, _ = client.Write(*always)
			return
		}
		time.Sleep(time.Duration(p.delay.Load()))
		if _, err := client.Write(part[:length]); err != nil {
			return
		}
	}
}

// contains reports what is missing in the result of a step. Objects may have more fields than expected.
func contains(got seen, want json.RawMessage) error {
	if _, hasFailed := got["error"]; hasFailed && !strings.Contains(string(want), `"error"`) {
		return fmt.Errorf("it failed")
	}
	text, err := json.Marshal(got)
	if err != nil {
		return err
	}
	return compare(exact(text), exact(want), "the result")
}

// exact decodes JSON with exact numbers.
func exact(text []byte) any {
	decoder := json.NewDecoder(strings.NewReader(string(text)))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return err
	}
	return value
}

func compare(got, want any, place string) error {
	switch want := want.(type) {
	case map[string]any:
		object, _ := got.(map[string]any)
		for name, value := range want {
			if err := compare(object[name], value, place+"."+name); err != nil {
				return err
			}
		}
		return nil
	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) {
			return fmt.Errorf("%s has %d elements, not %d", place, len(list), len(want))
		}
		for i, value := range want {
			if err := compare(list[i], value, fmt.Sprintf("%s[%d]", place, i)); err != nil {
				return err
			}
		}
		return nil
	}
	if got != want {
		return fmt.Errorf("%s is %v, not %v", place, got, want)
	}
	return nil
}
