package transport

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"time"
)

const (
	// StreamIdleTimeout: the server sends something at least every few seconds. After this time, it has failed.
	StreamIdleTimeout = 20 * time.Second
	// maxEvent is the largest event in bytes. An item has at most 1 MiB of data, and events come without it.
	maxEvent = 16 << 20
)

// A Stream is the body of a response that is still arriving.
type Stream struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

// Close ends the call.
func (s *Stream) Close() error {
	s.cancel(nil)
	return s.ReadCloser.Close()
}

// EventReader reads server-sent events. An empty line ends a message. Only then does its id count: the connection may
// break before.
type EventReader struct {
	lines *bufio.Scanner
	// The fields of the current message.
	ID    string
	HasID bool
	Data  []byte
}

// NewEventReader returns a reader that is before the first message.
func NewEventReader(stream io.Reader) *EventReader {
	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, maxEvent)
	return &EventReader{lines: lines}
}

// Next reads a message, and reports whether there was one.
func (r *EventReader) Next() bool {
	r.ID, r.HasID, r.Data = "", false, nil
	for r.lines.Scan() {
		line := r.lines.Bytes()
		if len(line) == 0 {
			return true
		}
		if id, isID := field(line, "id"); isID {
			r.ID, r.HasID = string(id), true
		}
		if data, isData := field(line, "data"); isData {
			// Ours never have several lines of data.
			r.Data = bytes.Clone(data)
		}
	}
	return false
}

// field returns the value of a line such as "id: 7".
func field(line []byte, name string) ([]byte, bool) {
	value, found := bytes.CutPrefix(line, []byte(name+":"))
	return bytes.TrimPrefix(value, []byte(" ")), found
}
