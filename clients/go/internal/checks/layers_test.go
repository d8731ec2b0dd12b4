package checks

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// layers has the lowest layer first. Code may use its own layer and those before it. "common" is the vocabulary of the API,
// and "tools" are for tests and controllers.
var layers = []string{"common", "transport", "calls", "leases", "workers", "tasks", "tools"}

// packageLayers has the layer of each folder, including its subfolders. Package willow spans several layers: see fileLayer.
var packageLayers = map[string]string{
	"internal/clock": "common", "internal/policy": "common", "internal/values": "common", "internal/wait": "common",
	"internal/transport": "transport", "internal/testhook": "transport",
	"internal/calls":   "calls",
	"internal/leases":  "leases",
	"internal/workers": "workers",
	"tasks":            "tasks",
	"tasks/taskstest":  "tools", "willowtest": "tools", "internal/grants": "tools", "internal/process": "tools", "internal/testkit": "tools",
	"internal/pod": "tools",
}

// wiring is the file of package willow that connects the layers. It may use all of them, and all may use it.
const wiring = "client.go"

// packageLayer returns the layer of a package of the client, or nothing if it has none.
func packageLayer(importPath string) string {
	if importPath == clientPath {
		return "workers"
	}
	for folder := strings.TrimPrefix(importPath, clientPath+"/"); folder != "."; folder = filepath.Dir(folder) {
		if layer := packageLayers[filepath.ToSlash(folder)]; layer != "" {
			return layer
		}
	}
	return ""
}

// fileLayer returns the layer of a file of package willow, such as "leases" for leases_lock.go.
func fileLayer(name string) string {
	if prefix, _, hasPrefix := strings.Cut(name, "_"); hasPrefix {
		return prefix
	}
	return "common"
}

func isAbove(layer, other string) bool {
	return slices.Index(layers, layer) > slices.Index(layers, other)
}

func TestPackagesImportNoHigherLayer(t *testing.T) {
	for _, listed := range loadModule(t, clientFolder).packages {
		layer := packageLayer(listed.ImportPath)
		if layer == "" {
			t.Errorf("%s has no layer; add it to packageLayers", listed.ImportPath)
			continue
		}
		for _, imported := range listed.Imports {
			if other := packageLayer(imported); isAbove(other, layer) {
				t.Errorf("%s (%s) imports %s (%s)", listed.ImportPath, layer, imported, other)
			}
		}
	}
}

// The published types must be declared in package willow, and their methods with them. So the compiler cannot separate its layers.
func TestFilesUseNoHigherLayer(t *testing.T) {
	client := loadModule(t, clientFolder)
	root := client.packages[slices.IndexFunc(client.packages, func(listed listedPackage) bool { return listed.ImportPath == clientPath })]
	positions := token.NewFileSet()
	var files []*ast.File
	for _, name := range root.GoFiles {
		if !slices.Contains(layers, fileLayer(name)) {
			t.Errorf("%s: the part before _ must be a layer", name)
		}
		file, err := parser.ParseFile(positions, filepath.Join(clientFolder, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	checked, err := (&types.Config{Importer: client}).Check(clientPath, positions, files, info)
	if err != nil {
		t.Fatal(err)
	}
	fileOf := func(position token.Pos) string { return filepath.Base(positions.Position(position).Filename) }
	violations := map[string]bool{}
	for use, object := range info.Uses {
		if object.Pkg() == nil {
			continue
		}
		file, place, layer := fileOf(use.Pos()), object.Pkg().Path(), packageLayer(object.Pkg().Path())
		if object.Pkg() == checked {
			place = fileOf(object.Pos())
			layer = fileLayer(place)
		}
		if file != wiring && isAbove(layer, fileLayer(file)) {
			violations[fmt.Sprintf("%s uses %s of %s (%s)", file, object.Name(), place, layer)] = true
		}
	}
	for _, violation := range slices.Sorted(maps.Keys(violations)) {
		t.Error(violation)
	}
}
