package tryout

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/willow-project/willow/clients/go/internal/process"
)

// patience is how long something may take that has to happen. Only a failing situation takes so long.
const patience = 150 * time.Second

// A program runs on loopback, and can be restarted.
type program struct {
	log         string
	command     []string
	environment []string
	running     *process.Process
}

// start starts a program. The end of the test stops it.
func start(t testing.TB, log string, environment []string, command ...string) *program {
	t.Helper()
	p := &program{log: log, command: command, environment: append(os.Environ(), environment...)}
	p.restart(t)
	t.Cleanup(func() { p.running.Stop(20 * time.Second) })
	return p
}

// restart starts the program again, after a crash.
func (p *program) restart(t testing.TB) {
	t.Helper()
	if p.running != nil {
		p.kill()
	}
	file, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	command := exec.Command(p.command[0], p.command[1:]...)
	command.Stdout, command.Stderr, command.Env = file, file, p.environment
	if p.running, err = process.Start(command); err != nil {
		t.Fatal(err)
	}
}

// kill ends the program at once, as a crash does.
func (p *program) kill() { p.running.Kill() }

// text returns what the program has written so far.
func (p *program) text() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

// write writes a file that only this user can read, and returns its path.
func write(t testing.TB, folder, name string, text []byte) string {
	t.Helper()
	path := filepath.Join(folder, name)
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
