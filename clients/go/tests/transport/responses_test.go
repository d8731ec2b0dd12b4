package transport_test

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testkit/fake"
)

// badServer answers each request with the next of these texts, and closes the connection. The last one is reused.
func badServer(t *testing.T, texts ...string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			connection, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = connection.Read(make([]byte, 1<<16))
			_, _ = io.WriteString(connection, texts[0])
			_ = connection.Close()
			if len(texts) > 1 {
				texts = texts[1:]
			}
		}
	}()
	return "http://" + listener.Addr().String()
}

func TestBrokenAnswers(t *testing.T) {
	const whole = "HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\n" + `{"id": "a"}`
	for name, half := range map[string]string{
		"nothing": "", "half a head": "HTTP/1.1 200 OK\r\nConte", "half a body": "HTTP/1.1 200 OK\r\nContent-Length: 11\r\n\r\n{\"id\"",
		"no last part": "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n{\"id\"\r\n",
	} {
		client, err := willow.New(badServer(t, half, half, whole), willow.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		if queue, err := client.Queue("q").Create(t.Context(), willow.CreateQueueRequest{}); err != nil || queue.ID != "a" {
			t.Error(name, queue, err)
		}
	}
	for _, wrong := range []string{
		"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>", "HTTP/1.1 404 X\r\nContent-Length: 6\r\n\r\n<html>",
		"HTTP/1.1 302 X\r\nLocation: http://example.com/\r\nContent-Length: 0\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
	} {
		client, err := willow.New(badServer(t, wrong))
		if err != nil {
			t.Fatal(err)
		}
		_, err = client.Queue("q").Get(t.Context())
		var unexpected *willow.ReplyError
		if !errors.As(err, &unexpected) || !strings.Contains(err.Error(), "http://127.0.0.1") {
			t.Errorf("%q: %v", wrong, err)
		}
	}
}

func TestRequestsRuleOutCompression(t *testing.T) {
	servers := fake.NewServers(map[string]fake.Handler{"a": func(request *http.Request) (*http.Response, error) {
		if coding := request.Header.Get("Accept-Encoding"); coding != "identity" {
			t.Errorf("Accept-Encoding is %q", coding)
		}
		return fake.Responds(200, fake.Acquired)(request)
	}})
	if err := fake.Acquire(servers.Client(t, "a"), 0); err != nil {
		t.Error(err)
	}
}
