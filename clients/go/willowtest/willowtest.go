// Package willowtest starts real Willow servers for tests.
//
//	func TestDeploy(t *testing.T) {
//		client := willowtest.Start(t).Client(t)
//		…
//	}
//
// It runs the program in the environment variable WILLOW_BIN, or else the willow in the PATH. If there is neither, the
// test is skipped, which only "go test -v" shows. So it fails instead if WILLOW_TEST_REQUIRED is 1. On CI systems, which
// set CI to true, this is the default, and WILLOW_TEST_REQUIRED=0 lets the test be skipped.
package willowtest

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/internal/process"
)

const (
	// startTimeout is the longest wait until a server works, even on a busy machine.
	startTimeout = 2 * time.Minute
	// stopTimeout is the longest wait for a server to end by itself. It gives running requests 10 s.
	stopTimeout = 15 * time.Second
	// pollInterval is the pause between two checks.
	pollInterval = 10 * time.Millisecond
	// The ports that can be reserved. Ephemeral ports are higher, so no client takes the port of a restarting server.
	firstPort, lastPort = 10_000, 32_767
)

// listens matches the line in which a server prints its address, at any log level.
var listens = regexp.MustCompile(`(?m)^willow listens on \w+://(\S+)\n`)

// ErrNoProgram means that there is no program to start.
var ErrNoProgram = errors.New("the willow binary was not found; install it, or set WILLOW_BIN to its path")

// A Server is a running server with a data directory of its own.
type Server struct {
	// Its address for clients.
	URL string

	program   string
	arguments []string
	dir       string
	process   *process.Process
}

// Start starts a server with more arguments of "willow server", if you like. The end of the test stops it.
func Start(t testing.TB, arguments ...string) *Server {
	t.Helper()
	server, err := launch(t.TempDir(), arguments)
	if err == nil {
		t.Cleanup(server.stop)
		err = server.waitUntilReady()
	}
	check(t, err)
	return server
}

// check skips the test if there is no program to start.
func check(t testing.TB, err error) {
	t.Helper()
	switch {
	case errors.Is(err, ErrNoProgram) && !isRequired():
		t.Skip(err)
	case err != nil:
		t.Fatal(err)
	}
}

// isRequired reports whether tests must fail if there is no program to start.
func isRequired() bool {
	required, _ := strconv.ParseBool(cmp.Or(os.Getenv("WILLOW_TEST_REQUIRED"), os.Getenv("CI")))
	return required
}

// Main starts one server for all tests and examples of a package, sets WILLOW_SERVER to its URL, runs them, and ends
// the process. Call it from TestMain. Without a program to start, WILLOW_SERVER is empty, and examples are skipped.
func Main(m *testing.M) {
	os.Exit(run(m))
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "willow-")
	if err != nil {
		return fail(err)
	}
	defer os.RemoveAll(dir)
	server, err := launch(dir, nil)
	if errors.Is(err, ErrNoProgram) && !isRequired() {
		fmt.Fprintln(os.Stderr, "willowtest: skipping examples:", err)
		return withoutExamples(m)
	}
	if err != nil {
		return fail(err)
	}
	defer server.stop()
	if err := server.waitUntilReady(); err != nil {
		return fail(err)
	}
	if err := os.Setenv("WILLOW_SERVER", server.URL); err != nil {
		return fail(err)
	}
	return m.Run()
}

func fail(err error) int {
	fmt.Fprintln(os.Stderr, "willowtest:", err)
	return 1
}

// Client returns a client of the server. The end of the test closes it.
func (s *Server) Client(t testing.TB, options ...willow.Option) *willow.Client {
	t.Helper()
	return newClient(t, s.URL, options)
}

func newClient(t testing.TB, servers string, options []willow.Option) *willow.Client {
	t.Helper()
	client, err := willow.New(servers, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// Kill kills the server with SIGKILL, whatever it is doing.
func (s *Server) Kill() { s.process.Kill() }

// Restart kills the server if it runs, starts it again with the same data and address, and waits until it works.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.Kill()
	err := s.start()
	if err == nil {
		err = s.waitUntilReady()
	}
	check(t, err)
}

// Log returns what the server has written so far.
func (s *Server) Log() string {
	text, _ := os.ReadFile(s.logPath())
	return string(text)
}

func (s *Server) logPath() string { return filepath.Join(s.dir, "log") }

// findProgram returns the program to start.
func findProgram() (string, error) {
	if program := os.Getenv("WILLOW_BIN"); program != "" {
		return program, nil
	}
	program, err := exec.LookPath("willow")
	if err != nil {
		return "", ErrNoProgram
	}
	return program, nil
}

func launch(dir string, arguments []string) (*Server, error) {
	program, err := findProgram()
	if err != nil {
		return nil, err
	}
	at := slices.Index(arguments, "--listen")
	if at < 0 || at == len(arguments)-1 {
		address, err := listenAddress()
		if err != nil {
			return nil, err
		}
		arguments, at = append([]string{"--listen", address}, arguments...), 0
	}
	common := []string{"server", "--data-dir", filepath.Join(dir, "data")}
	server := &Server{URL: "http://" + arguments[at+1], program: program, arguments: append(common, arguments...), dir: dir}
	return server, server.start()
}

// listenAddress returns an address with port 0 if the server can have a host of its own. Nothing else uses that host,
// so the port stays free while the server restarts. Otherwise, it reserves a port.
func listenAddress() (string, error) {
	if host := ownHost(); host != "" {
		return host + ":0", nil
	}
	return freeAddress()
}

// ownHost returns a random loopback address, if the system routes all of 127.0.0.0/8 and no HTTP proxy is in use.
// NO_PROXY usually lists only 127.0.0.1, so many programs would send requests for another address to the proxy.
func ownHost() string {
	proxy := cmp.Or(os.Getenv("HTTP_PROXY"), os.Getenv("http_proxy"), os.Getenv("ALL_PROXY"), os.Getenv("all_proxy"))
	if runtime.GOOS != "linux" || proxy != "" {
		return ""
	}
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(254), 1+rand.IntN(254), 1+rand.IntN(254))
}

// readAddress takes the address from the log, also for restarts. It reports whether the server has printed it yet.
func (s *Server) readAddress() bool {
	found := listens.FindStringSubmatch(s.Log())
	if found != nil {
		s.arguments[slices.Index(s.arguments, "--listen")+1], s.URL = found[1], "http://"+found[1]
	}
	return found != nil
}

// reservations has the newest reservations of this process.
var reservations = make(chan net.PacketConn, 256)

// freeAddress reserves an address on loopback, so that no other test takes it before its server listens, or while it
// restarts. The reservation is a UDP socket on the same port.
func freeAddress() (string, error) {
	var refused error
	host := cmp.Or(ownHost(), "127.0.0.1")
	for range 100 {
		address := fmt.Sprintf("%s:%d", host, firstPort+rand.IntN(lastPort-firstPort+1))
		reservation, err := net.ListenPacket("udp4", address)
		if err != nil {
			refused = err
			continue
		}
		listener, err := net.Listen("tcp", address)
		if err == nil {
			keep(reservation)
			return address, listener.Close()
		}
		refused = errors.Join(err, reservation.Close())
	}
	return "", refused
}

// keep stores a reservation, and ends the oldest one if there are too many.
func keep(reservation net.PacketConn) {
	for {
		select {
		case reservations <- reservation:
			return
		default:
			_ = (<-reservations).Close()
		}
	}
}

func (s *Server) start() error {
	log, err := os.OpenFile(s.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	command := exec.Command(s.program, s.arguments...)
	command.Stdout, command.Stderr = log, log
	s.process, err = process.Start(command)
	return err
}

func (s *Server) stop() { s.process.Stop(stopTimeout) }

// waitUntilReady waits until the server accepts writes.
func (s *Server) waitUntilReady() error {
	var state string
	for began := time.Now(); time.Since(began) < startTimeout; time.Sleep(pollInterval) {
		if s.process.HasEnded() {
			return fmt.Errorf("%s %s has ended:\n%s", s.program, strings.Join(s.arguments, " "), s.Log())
		}
		if strings.HasSuffix(s.URL, ":0") && !s.readAddress() {
			continue
		}
		ready, err := get(s.URL + "/readyz")
		if err == nil {
			return nil
		}
		state = fmt.Sprint(err, " ", string(ready))
	}
	return fmt.Errorf("%s is not ready in time: %s\n%s", s.URL, state, s.Log())
}

// get returns the body of a successful answer.
func get(url string) ([]byte, error) {
	client := http.Client{Timeout: 10 * time.Second}
	defer client.CloseIdleConnections()
	response, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %s", response.Status)
	}
	return body, err
}

func withoutExamples(m *testing.M) int {
	flag.Parse()
	if err := flag.Set("test.skip", "^Example"); err != nil {
		return fail(err)
	}
	return m.Run()
}
