package willow_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// What the README leaves out around its shorter examples.
const (
	aroundWorker = `package main

import (
	"context"

	willow "github.com/willow-project/willow/clients/go"
)

func build(context.Context, *willow.Item) error { return nil }

func work(ctx context.Context, client *willow.Client) (err error) {
	EXAMPLE
	return err
}
`
	aroundKinds = `package main

import (
	"context"
	"log"
	"sync"

	willow "github.com/willow-project/willow/clients/go"
)

func bill(context.Context, *willow.Item) error { return nil }

func report(context.Context, *willow.Item) error { return nil }

func workOnAll(ctx context.Context, client *willow.Client) {
	EXAMPLE
}
`
	aroundResult = `package main

import (
	"context"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

EXAMPLE
`
	aroundOrder = `package main

import (
	"context"

	willow "github.com/willow-project/willow/clients/go"
)

EXAMPLE
`
	aroundChain = `package main

import (
	"context"
	"errors"
	"log"
	"time"

	willow "github.com/willow-project/willow/clients/go"
)

EXAMPLE
`
	aroundTest = `package main

import (
	"testing"

	"github.com/willow-project/willow/clients/go/willowtest"
)

EXAMPLE
`
)

func TestTheExamplesOfTheReadmeCompile(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	var examples []string
	for _, part := range strings.Split(string(readme), "```go\n")[1:] {
		example, _, _ := strings.Cut(part, "```")
		examples = append(examples, example)
	}
	if len(examples) != 12 {
		t.Fatalf("the README has %d examples, and this test knows twelve", len(examples))
	}
	here, err := filepath.Abs(".")
	if err != nil {
		t.Fatal(err)
	}
	module := "module readme\n\ngo 1.26\n\nrequire github.com/willow-project/willow/clients/go v0.0.0\n\n" +
		"replace github.com/willow-project/willow/clients/go => " + here + "\n"
	test := strings.ReplaceAll(examples[11], "…", "_ = client")
	files := map[string]string{
		"go.mod":       module,
		"main.go":      examples[0],
		"worker.go":    strings.ReplaceAll(aroundWorker, "EXAMPLE", examples[1]),
		"kinds.go":     strings.ReplaceAll(aroundKinds, "EXAMPLE", examples[2]),
		"result.go":    strings.ReplaceAll(aroundResult, "EXAMPLE", examples[3]),
		"order.go":     strings.ReplaceAll(aroundOrder, "EXAMPLE", examples[4]),
		"costs.go":     strings.ReplaceAll(aroundResult, "EXAMPLE", examples[5]+"func askModel(context.Context, int) (uint64, bool) { return 0, false }"),
		"signal.go":    strings.ReplaceAll(aroundOrder, "EXAMPLE", "import (\"bytes\"; \"fmt\"; \"net/http\")\n"+examples[6]),
		"group.go":     strings.ReplaceAll(aroundOrder, "EXAMPLE", "import \"slices\"\n"+examples[7]),
		"batch.go":     strings.ReplaceAll(aroundResult, "EXAMPLE", examples[8]),
		"chain.go":     strings.ReplaceAll(aroundChain, "EXAMPLE", examples[9]),
		"check.go":     strings.ReplaceAll(aroundOrder, "EXAMPLE", "import \"net/http\"\n"+examples[10]),
		"main_test.go": strings.ReplaceAll(aroundTest, "EXAMPLE", test),
	}
	folder := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(folder, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	vet := exec.Command("go", "vet", "./...")
	vet.Dir = folder
	if output, err := vet.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
}
