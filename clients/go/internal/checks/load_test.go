package checks

import (
	"bytes"
	"encoding/json"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

const (
	// clientPath is the import path of package willow.
	clientPath = "github.com/willow-project/willow/clients/go"
	// clientFolder is its folder.
	clientFolder = "../.."
)

// A listedPackage is an entry of `go list -json`.
type listedPackage struct {
	ImportPath, Export string
	GoFiles, Imports   []string
	DepOnly            bool
}

// A module has compiled packages, and imports them and their dependencies.
type module struct {
	types.Importer
	packages []listedPackage
}

// loadModule compiles the module in this folder.
func loadModule(t *testing.T, folder string) module {
	t.Helper()
	var loaded module
	exports := map[string]string{}
	for _, listed := range list(t, folder, "./...") {
		exports[listed.ImportPath] = listed.Export
		if !listed.DepOnly && len(listed.GoFiles) > 0 {
			loaded.packages = append(loaded.packages, listed)
		}
	}
	loaded.Importer = importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		if exports[path] == "" {
			// The baseline can import a package that the module no longer uses.
			for _, listed := range list(t, folder, path) {
				exports[listed.ImportPath] = listed.Export
			}
		}
		return os.Open(exports[path])
	})
	return loaded
}

// list compiles the packages that match a pattern, and returns them with their dependencies.
func list(t *testing.T, folder, pattern string) []listedPackage {
	t.Helper()
	arguments := []string{"list", "-export", "-deps", "-json=ImportPath,Export,GoFiles,Imports,DepOnly"}
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		// This shares the build cache with the tests of the client.
		arguments = append(arguments, "-race")
	}
	command := exec.CommandContext(t.Context(), "go", append(arguments, pattern)...)
	command.Dir, command.Stderr = folder, os.Stderr
	output, err := command.Output()
	if err != nil {
		t.Fatalf("go list in %s: %v", folder, err)
	}
	var packages []listedPackage
	for decoder := json.NewDecoder(bytes.NewReader(output)); decoder.More(); {
		var listed listedPackage
		if err := decoder.Decode(&listed); err != nil {
			t.Fatal(err)
		}
		packages = append(packages, listed)
	}
	return packages
}

// published returns the packages that other modules can import.
func (m module) published(t *testing.T) []*types.Package {
	t.Helper()
	var packages []*types.Package
	for _, listed := range m.packages {
		if slices.Contains(strings.Split(listed.ImportPath, "/"), "internal") {
			continue
		}
		imported, err := m.Import(listed.ImportPath)
		if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, imported)
	}
	return packages
}
