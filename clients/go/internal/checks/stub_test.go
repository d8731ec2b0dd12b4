package checks

import (
	"bytes"
	"fmt"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A stubWriter writes the declarations that make up the API of a package.
type stubWriter struct {
	of *types.Package
	// The name of each imported package, by its path.
	imports map[string]string
	// The unexported methods of interfaces. They decide which types implement these.
	sealing map[string]bool
}

// unexportedName matches a name of the package itself, which qualifier marks.
var unexportedName = regexp.MustCompile(`§\.([a-z_]\w*)`)

// compilerName matches a name that the compiler has given to an unnamed result.
var compilerName = regexp.MustCompile(`#\w+ `)

// stubOf returns Go source with the exported declarations of a package, and the unexported types that they mention.
func stubOf(of *types.Package) string {
	w := stubWriter{of: of, imports: map[string]string{}, sealing: map[string]bool{}}
	var pending []string
	for _, name := range of.Scope().Names() {
		object := of.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		pending = append(pending, name)
		if methods, isInterface := object.Type().Underlying().(*types.Interface); isInterface {
			for method := range methods.Methods() {
				w.sealing[method.Name()] = true
			}
		}
	}
	declarations := map[string]string{}
	for ; len(pending) > 0; pending = pending[1:] {
		if name := pending[0]; declarations[name] == "" {
			declarations[name] = w.declaration(of.Scope().Lookup(name))
			for _, match := range unexportedName.FindAllStringSubmatch(declarations[name], -1) {
				pending = append(pending, match[1])
			}
		}
	}
	text := fmt.Sprintf("package %s // import %q\n\n", of.Name(), of.Path())
	for _, path := range slices.Sorted(maps.Keys(w.imports)) {
		text += fmt.Sprintf("import %s %q\n", w.imports[path], path)
	}
	for _, name := range slices.Sorted(maps.Keys(declarations)) {
		text += strings.ReplaceAll(declarations[name], "§.", "") + "\n"
	}
	return text
}

func (w stubWriter) qualifier(other *types.Package) string {
	if other == w.of {
		return "§"
	}
	w.imports[other.Path()] = other.Name()
	return other.Name()
}

func (w stubWriter) text(of types.Type) string { return types.TypeString(of, w.qualifier) }

func (w stubWriter) signature(function *types.Func) string {
	var text bytes.Buffer
	types.WriteSignature(&text, function.Signature(), w.qualifier)
	return function.Name() + compilerName.ReplaceAllString(text.String(), "") + " {}"
}

func (w stubWriter) declaration(object types.Object) string {
	switch object := object.(type) {
	case *types.Const:
		if basic, isBasic := object.Type().(*types.Basic); isBasic && basic.Info()&types.IsUntyped != 0 {
			return fmt.Sprintf("const %s = %s", object.Name(), object.Val().ExactString())
		}
		return fmt.Sprintf("const %s %s = %s", object.Name(), w.text(object.Type()), object.Val().ExactString())
	case *types.Var:
		return fmt.Sprintf("var %s %s", object.Name(), w.text(object.Type()))
	case *types.Func:
		return "func " + w.signature(object)
	}
	if alias, isAlias := object.Type().(*types.Alias); isAlias {
		return fmt.Sprintf("type %s = %s", w.text(alias), w.text(alias.Rhs()))
	}
	named := object.Type().(*types.Named)
	text := fmt.Sprintf("type %s %s", w.text(named), w.underlying(named))
	for method := range named.Methods() {
		if method.Exported() || w.sealing[method.Name()] {
			text += fmt.Sprintf("\nfunc (%s) %s", w.text(method.Signature().Recv().Type()), w.signature(method))
		}
	}
	return text
}

// underlying replaces the unexported fields of a struct with a blank one, which is comparable if they all are.
func (w stubWriter) underlying(named *types.Named) string {
	structure, isStruct := named.Underlying().(*types.Struct)
	if !isStruct {
		return w.text(named.Underlying())
	}
	var fields []string
	var blank string
	for field := range structure.Fields() {
		switch {
		case field.Embedded():
			fields = append(fields, w.text(field.Type()))
		case field.Exported():
			fields = append(fields, field.Name()+" "+w.text(field.Type()))
		case !types.Comparable(field.Type()):
			blank = "_ func()"
		case blank == "":
			blank = "_ int"
		}
	}
	if blank != "" {
		fields = append(fields, blank)
	}
	return "struct{" + strings.Join(fields, "; ") + "}"
}
