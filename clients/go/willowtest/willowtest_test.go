package willowtest

import (
	"errors"
	"runtime"
	"strings"
	"testing"

	willow "github.com/willow-project/willow/clients/go"
)

func TestARestartedServerHasItsData(t *testing.T) {
	server := Start(t)
	client := server.Client(t)
	if _, err := client.Queue("builds").Create(t.Context(), willow.CreateQueueRequest{}); err != nil {
		t.Fatal(err)
	}
	server.Kill()
	if _, err := client.Queue("builds").Get(t.Context()); err == nil {
		t.Error("a killed server has answered")
	}
	server.Restart(t)
	if _, err := client.Queue("builds").Get(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestAServerCanHaveAChosenAddress(t *testing.T) {
	address, err := freeAddress()
	if err != nil {
		t.Fatal(err)
	}
	server := Start(t, "--log-format", "json", "--listen", address)
	if server.URL != "http://"+address || !strings.HasPrefix(server.Log(), "{") {
		t.Error(server.URL, server.Log())
	}
}

func TestAServerHasItsOwnHostUnlessAProxyIsInUse(t *testing.T) {
	for _, name := range []string{"HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"} {
		t.Setenv(name, "")
	}
	if address, err := listenAddress(); err != nil || strings.HasSuffix(address, ":0") != (runtime.GOOS == "linux") {
		t.Error(address, err)
	}
	t.Setenv("ALL_PROXY", "set")
	if address, err := listenAddress(); err != nil || !strings.HasPrefix(address, "127.0.0.1:") || strings.HasSuffix(address, ":0") {
		t.Error(address, err)
	}
}

func TestAnErrorHasTheOutputOfAServerThatDoesNotStart(t *testing.T) {
	server, err := launch(t.TempDir(), []string{"--no-such-option"})
	if errors.Is(err, ErrNoProgram) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := server.waitUntilReady(); err == nil || !strings.Contains(err.Error(), "--no-such-option' found") {
		t.Error(err)
	}
}

func TestTheErrorForAMissingProgramSaysWhatToDo(t *testing.T) {
	t.Setenv("WILLOW_BIN", "")
	t.Setenv("PATH", "")
	if _, err := launch(t.TempDir(), nil); !errors.Is(err, ErrNoProgram) || !strings.Contains(err.Error(), "WILLOW_BIN") {
		t.Error(err)
	}
}

// outcome notes whether a test was skipped or has failed.
type outcome struct {
	testing.TB
	is string
}

func (o *outcome) Helper()      {}
func (o *outcome) Skip(...any)  { o.is = "skipped" }
func (o *outcome) Fatal(...any) { o.is = "failed" }

func TestAMissingProgramFailsWhereTestsAreRequired(t *testing.T) {
	for _, test := range []struct{ required, ci, outcome string }{
		{"", "", "skipped"}, {"1", "", "failed"}, {"", "true", "failed"}, {"0", "true", "skipped"},
	} {
		t.Setenv("WILLOW_TEST_REQUIRED", test.required)
		t.Setenv("CI", test.ci)
		outcome := &outcome{TB: t}
		if check(outcome, ErrNoProgram); outcome.is != test.outcome {
			t.Errorf("%+v: it was %s", test, outcome.is)
		}
	}
}
