package direct

import (
	"bufio"
	"bytes"
	"io"
	"math"
	"net"
	"net/http"
	"time"
)

// A connection carries one request at a time.
type connection struct {
	socket net.Conn
	// The socket, or TLS on top of it.
	stream net.Conn
	// Bounds the headers of a response.
	limited io.LimitedReader
	reader  *bufio.Reader
	// Collects a request, so that it needs one write.
	request bytes.Buffer
	// Whether the first byte of the latest response has arrived.
	hasResponded bool
	// When it has been idle for too long.
	expires time.Time
}

func newConnection(socket, stream net.Conn) *connection {
	conn := &connection{socket: socket, stream: stream, limited: io.LimitedReader{R: stream}}
	conn.reader = bufio.NewReader(&conn.limited)
	return conn
}

// close sends no TLS alert, because that could block.
func (c *connection) close() { _ = c.socket.Close() }

func (c *connection) exchange(request *http.Request, deadline time.Time, limit int64) (*http.Response, []byte, error) {
	c.hasResponded, c.limited.N = false, http.DefaultMaxHeaderBytes
	if err := c.socket.SetDeadline(deadline); err != nil {
		return nil, nil, err
	}
	c.request.Reset()
	if err := request.Write(&c.request); err != nil {
		return nil, nil, err
	}
	if _, err := c.stream.Write(c.request.Bytes()); err != nil {
		return nil, nil, err
	}
	if _, err := c.reader.Peek(1); err != nil {
		return nil, nil, err
	}
	c.hasResponded = true
	response, err := http.ReadResponse(c.reader, request)
	for err == nil && response.StatusCode < http.StatusOK {
		response, err = http.ReadResponse(c.reader, request)
	}
	if err != nil {
		return nil, nil, err
	}
	c.limited.N = math.MaxInt64
	body, err := io.ReadAll(io.LimitReader(response.Body, limit))
	return response, body, err
}
