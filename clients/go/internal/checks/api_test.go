package checks

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
)

var (
	record = flag.String("record", "", "add a baseline with the API of the client in this folder")
	commit = flag.String("commit", "", "the commit from which -record reads")
)

// moduleFolders has the modules whose API is compared, relative to the client.
var moduleFolders = []string{".", "otelwillow"}

func TestTheAPIIsCompatible(t *testing.T) {
	if *record != "" {
		recordBaseline(t, *record, *commit)
	}
	releases, err := os.ReadDir("testdata")
	if err != nil || len(releases) == 0 {
		t.Fatal("there is no baseline", err)
	}
	for _, folder := range moduleFolders {
		current := loadModule(t, filepath.Join(clientFolder, folder))
		for _, release := range releases {
			report := apidiff.ModuleChanges(
				&apidiff.Module{Path: clientPath, Packages: readBaseline(t, release.Name(), folder, current)},
				&apidiff.Module{Path: clientPath, Packages: current.published(t)},
			)
			for _, change := range incompatible(report) {
				t.Errorf("since %s: %s", release.Name(), change)
			}
		}
	}
}

func incompatible(report apidiff.Report) (messages []string) {
	for _, change := range report.Changes {
		if !change.Compatible {
			messages = append(messages, change.Message)
		}
	}
	return messages
}

// baselineFolder has one file for each package of a module.
func baselineFolder(commit, module string) string {
	return filepath.Join("testdata", commit, filepath.Base(filepath.Join("willow", module)))
}

func recordBaseline(t *testing.T, client, commit string) {
	if commit == "" {
		t.Fatal("-record needs -commit")
	}
	for _, folder := range moduleFolders {
		packages, target := loadModule(t, filepath.Join(client, folder)).published(t), baselineFolder(commit, folder)
		if err := os.RemoveAll(target); err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(target, 0o777); err != nil {
			t.Fatal(err)
		}
		for _, recorded := range packages {
			text := fmt.Sprintf("// The API at commit %s. Do not edit: see ../../../doc.go.\n\n%s", commit, stubOf(recorded))
			if err := os.WriteFile(filepath.Join(target, recorded.Name()+".txt"), []byte(text), 0o666); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func readBaseline(t *testing.T, commit, module string, imports types.Importer) []*types.Package {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(baselineFolder(commit, module), "*.txt"))
	if err != nil || len(files) == 0 {
		t.Fatal("there is no baseline for", module, err)
	}
	stubs := &stubImporter{t: t, texts: map[string]string{}, checked: map[string]*types.Package{}, others: imports}
	var paths []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(text), `// import "`)
		path, _, _ := strings.Cut(rest, `"`)
		stubs.texts[path], paths = string(text), append(paths, path)
	}
	var packages []*types.Package
	for _, path := range paths {
		stub, _ := stubs.Import(path)
		packages = append(packages, stub)
	}
	return packages
}

// A stubImporter lets the packages of a baseline import each other, and not their current versions.
type stubImporter struct {
	t       *testing.T
	texts   map[string]string
	checked map[string]*types.Package
	others  types.Importer
}

func (s *stubImporter) Import(path string) (*types.Package, error) {
	if s.texts[path] == "" {
		return s.others.Import(path)
	}
	if s.checked[path] == nil {
		s.checked[path] = typeCheck(s.t, path, s.texts[path], s)
	}
	return s.checked[path], nil
}

func typeCheck(t *testing.T, path, text string, imports types.Importer) *types.Package {
	t.Helper()
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, path, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	config := types.Config{Importer: imports, IgnoreFuncBodies: true}
	checked, err := config.Check(path, positions, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return checked
}

// A stub that lost something would hide its removal, which then looks like no change or like an addition.
func TestAStubHasTheWholeAPI(t *testing.T) {
	for _, folder := range moduleFolders {
		current := loadModule(t, filepath.Join(clientFolder, folder))
		for _, original := range current.published(t) {
			stub := typeCheck(t, original.Path(), stubOf(original), current)
			for _, change := range slices.Concat(apidiff.Changes(stub, original).Changes, apidiff.Changes(original, stub).Changes) {
				t.Error(original.Name(), change.Message)
			}
		}
	}
}

func TestBreaksAreFoundThroughAStub(t *testing.T) {
	const sealed = "type I interface{ seal() }; type T int; "
	for _, change := range []struct{ before, after, want string }{
		{"type T struct{ A int }", "type T struct{ A int; B []int }", "old is comparable"},
		{"type T struct{ a int }", "type T struct{ a map[int]int }", "old is comparable"},
		{"type T struct{ a u }; type u struct{}", "type T struct{ a u }; type u struct{ f func() }", "old is comparable"},
		{"type T struct{ u }; type u int; func (u) M()", "type T struct{ u }; type u int", "removed"},
		{sealed + "func (T) seal()", sealed, "no longer implements"},
		{"func F[T any](T) {}", "func F[T comparable](T) {}", "changed"},
		{"const C = 1", "const C = 2", "value changed"},
	} {
		before := typeCheck(t, "p", stubOf(typeCheck(t, "p", "package p; "+change.before, nil)), nil)
		found := incompatible(apidiff.Changes(before, typeCheck(t, "p", "package p; "+change.after, nil)))
		if !strings.Contains(strings.Join(found, "\n"), change.want) {
			t.Errorf("%s became %s, and apidiff reports %q", change.before, change.after, found)
		}
	}
}
