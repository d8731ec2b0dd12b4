package tasks_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// goTestManual runs `go test` on the examples of TASKS.md and this code, in a module of their own.
func goTestManual(t *testing.T, code string) (string, error) {
	const module = "github.com/willow-project/willow/clients/go"
	var program string
	for _, part := range strings.Split(string(must(os.ReadFile("../TASKS.md"))), "```go\n")[1:] {
		example, _, _ := strings.Cut(part, "```")
		program += example
	}
	command := exec.CommandContext(t.Context(), "go", "test", "-v", "-vet=off")
	command.Dir = t.TempDir()
	for name, text := range map[string]string{
		"go.mod":       fmt.Sprintf("module manual\ngo 1.26\nrequire %s v0.0.0\nreplace %[1]s => %q\n", module, must(filepath.Abs(".."))),
		"main_test.go": strings.Replace(program, "import (", `import ("cmp"; "database/sql"; "errors"; "net/http"; "net/url"; "os"; "testing"; willow "`+module+`"; "`+module+`/tasks/taskstest"`, 1) + code,
	} {
		equal(t, os.WriteFile(filepath.Join(command.Dir, name), []byte(text), 0o600), nil)
	}
	output, err := command.CombinedOutput()
	return string(output), err
}

func TestTheManualRunsAndWrongTypesDoNotCompile(t *testing.T) {
	t.Parallel()
	if output, err := goTestManual(t, ""); err != nil || !strings.Contains(output, "TestReport") {
		t.Fatalf("%v\n%s", err, output)
	}
	output, _ := goTestManual(t, `func wrong() {
		summarize.Enqueue(nil, "text", nil)
		tasks.MapThen(nil, summarize, nil, summarize, nil)
	}`)
	contains(t, output, `cannot use "text"`, "does not match")
}
