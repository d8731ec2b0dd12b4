package transport_test

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/testhook"
)

func TestTheEnvironmentIsThatOfTheCommandLine(t *testing.T) {
	for _, name := range []string{"SERVER", "SPACE", "CA_FILE", "TOKEN", "TOKEN_FILE", "CLIENT_CERT", "CLIENT_KEY"} {
		t.Setenv("WILLOW_"+name, "")
	}
	client, err := willow.FromEnvironment()
	if err != nil || testhook.Transport(client).CurrentURL() != "http://127.0.0.1:7070" {
		t.Fatal("without variables, it is a server on this machine:", client, err)
	}
	var seen string
	server := httptest.NewTLSServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		seen = request.URL.Path + " " + request.Header.Get("Willow-Space") + " " + request.Header.Get("Authorization")
		_, _ = answer.Write([]byte(`{}`))
	}))
	defer server.Close()
	file := func(name, text string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	t.Setenv("WILLOW_SERVER", server.URL)
	t.Setenv("WILLOW_SPACE", "team-a")
	t.Setenv("WILLOW_CA_FILE", file("ca", string(ca)))
	t.Setenv("WILLOW_TOKEN", "text")
	expect := func(token string, options ...willow.Option) {
		t.Helper()
		client, err := willow.FromEnvironment(options...)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if _, err := client.Queue("a").Get(t.Context()); err != nil || !strings.HasSuffix(seen, "Bearer "+token) ||
			!strings.Contains(seen, "team-a") {
			t.Errorf("%q, %v", seen, err)
		}
	}
	expect("text")
	t.Setenv("WILLOW_TOKEN_FILE", file("token", "file"))
	expect("file")
	expect("option", willow.WithToken("option"))

	for name, value := range map[string]string{
		"WILLOW_CLIENT_CERT": "only-one", "WILLOW_CA_FILE": file("bad", "no PEM"), "WILLOW_TOKEN_FILE": "missing",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			if _, err := willow.FromEnvironment(); err == nil {
				t.Errorf("%s=%s does not matter", name, value)
			}
		})
	}
}
