package transport_test

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/transport"
)

func TestTheTokenIsSentWithTLS(t *testing.T) {
	var seen []string
	server := httptest.NewTLSServer(http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		seen = append(seen, request.Proto+" "+request.Header.Get("Authorization"))
		_, _ = answer.Write([]byte(`{"spaces": []}`))
	}))
	defer server.Close()
	trusted := x509.NewCertPool()
	trusted.AddCert(server.Certificate())
	client, err := willow.New(server.URL, willow.WithToken("s3cret\n"), willow.WithTLS(&tls.Config{RootCAs: trusted}))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Spaces().List(t.Context()); err != nil || !slices.Equal(seen, []string{"HTTP/1.1 Bearer s3cret"}) {
		t.Error(err, seen)
	}
	stranger, err := willow.New(server.URL, willow.WithToken("s3cret"), willow.WithRetryPolicy(willow.RetryPolicy{Attempts: 1}))
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	if _, err := stranger.Spaces().List(t.Context()); err == nil || len(seen) != 1 {
		t.Error("nobody vouches for this server:", err, seen)
	}
}

func TestATokenFileIsReadAgainAndABadOneChangesNothing(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if _, err := willow.New("http://localhost", willow.WithTokenFile(file)); err == nil {
		t.Error("there is no file")
	}
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("one\n")
	synctest.Test(t, func(t *testing.T) {
		token, err := transport.NewFileToken(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range [][2]string{{"two\n", "Bearer two"}, {"", "Bearer two"}, {"three", "Bearer three"}} {
			write(step[0])
			time.Sleep(transport.TokenRefresh)
			if got := token.Header(); got != step[1] {
				t.Errorf("%q gives %q", step[0], got)
			}
		}
	})
}
