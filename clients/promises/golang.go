// Prints what the Go client offers, as api/promises/go.txt lists it. Its argument is the folder of the module.
package main

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/printer"
	"go/token"
	"io/fs"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// offers has the parts of each name.
type offers map[string]map[string]bool

func (o offers) add(name string, parts ...string) {
	if o[name] == nil {
		o[name] = map[string]bool{}
	}
	for _, part := range parts {
		o[name][part] = true
	}
}

func main() {
	log.SetFlags(0)
	root := os.Args[1]
	found := offers{}
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if entry.Name() == "e2e" || entry.Name() == "internal" {
			// Only tests and this repository use them.
			return filepath.SkipDir
		}
		return addFolder(found, path)
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, name := range slices.Sorted(maps.Keys(found)) {
		fmt.Println(name)
		for _, part := range slices.Sorted(maps.Keys(found[name])) {
			fmt.Println("    " + part)
		}
	}
}

// addFolder adds what the package in this folder exports, if others can import it.
func addFolder(found offers, folder string) error {
	paths, err := filepath.Glob(filepath.Join(folder, "*.go"))
	if err != nil {
		return err
	}
	own, embedded := offers{}, map[string][]string{}
	var name string
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		name = file.Name.Name
		for _, declaration := range file.Decls {
			addDeclaration(own, embedded, declaration)
		}
	}
	if name == "main" {
		return nil
	}
	for path, parts := range own {
		typeName, member, isMember := strings.Cut(path, ".")
		for _, outer := range append(outers(embedded, typeName), typeName) {
			if full := name + "." + outer; !ast.IsExported(outer) {
				continue
			} else if isMember {
				found.add(full+"."+member, slices.Collect(maps.Keys(parts))...)
			} else {
				found.add(full, slices.Collect(maps.Keys(parts))...)
			}
		}
	}
	return nil
}

// outers returns the types that have the members of this type, because they embed it.
func outers(embedded map[string][]string, name string) []string {
	var all []string
	for _, outer := range embedded[name] {
		all = append(append(all, outer), outers(embedded, outer)...)
	}
	return all
}

func addDeclaration(own offers, embedded map[string][]string, declaration ast.Decl) {
	switch declaration := declaration.(type) {
	case *ast.FuncDecl:
		name := declaration.Name.Name
		if !ast.IsExported(name) {
			return
		}
		if declaration.Recv != nil {
			name = typeName(declaration.Recv.List[0].Type) + "." + name
		}
		own.add(name, "has "+signature(declaration.Type))
	case *ast.GenDecl:
		for _, spec := range declaration.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				addType(own, embedded, spec)
			case *ast.ValueSpec:
				for _, name := range spec.Names {
					own.add(name.Name)
				}
			}
		}
	}
}

func addType(own offers, embedded map[string][]string, spec *ast.TypeSpec) {
	name := spec.Name.Name
	own.add(name)
	switch kind := spec.Type.(type) {
	case *ast.StructType:
		for _, field := range kind.Fields.List {
			if field.Names == nil {
				inner := typeName(field.Type)
				embedded[inner] = append(embedded[inner], name)
			}
			for _, fieldName := range field.Names {
				if ast.IsExported(fieldName.Name) {
					own.add(name, "has "+fieldName.Name+" "+text(field.Type))
				}
			}
		}
	case *ast.InterfaceType:
		for _, method := range kind.Methods.List {
			for _, methodName := range method.Names {
				if ast.IsExported(methodName.Name) {
					own.add(name+"."+methodName.Name, "has "+signature(method.Type.(*ast.FuncType)))
				}
			}
		}
	default:
		own.add(name, "has type "+text(spec.Type))
	}
}

// typeName returns the name of a type without its pointer, package and parameters.
func typeName(expression ast.Expr) string {
	switch expression := expression.(type) {
	case *ast.StarExpr:
		return typeName(expression.X)
	case *ast.IndexExpr:
		return typeName(expression.X)
	case *ast.IndexListExpr:
		return typeName(expression.X)
	case *ast.SelectorExpr:
		return text(expression)
	}
	return text(expression)
}

// signature leaves out the names of parameters, because callers do not use them.
func signature(function *ast.FuncType) string {
	types := func(fields *ast.FieldList) string {
		var all []string
		if fields != nil {
			for _, field := range fields.List {
				all = append(all, slices.Repeat([]string{text(field.Type)}, max(len(field.Names), 1))...)
			}
		}
		return "(" + strings.Join(all, ", ") + ")"
	}
	return strings.TrimSuffix("func"+types(function.Params)+" "+types(function.Results), " ()")
}

func text(node ast.Node) string {
	var buffer bytes.Buffer
	if err := printer.Fprint(&buffer, token.NewFileSet(), node); err != nil {
		log.Fatal(err)
	}
	return strings.Join(strings.Fields(buffer.String()), " ")
}
