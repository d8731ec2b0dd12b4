package wire

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
)

// The server's bounds for the fields of a task. One path is left for the marker of durations.
const (
	maxDepth = 4
	maxPaths = 255
)

// durationMarker is a path that no task declares, so the server keeps its job from workers that expect nanoseconds.
const durationMarker = "#duration"

// A Shape has the fields that a task knows, as dotted paths. Arrays are transparent.
type Shape struct {
	// Identifies the types of the input.
	Schema string
	// Sorted. If the task takes its input whole, they are nil, or empty if that has a duration.
	Paths []string
	// Whether the type says nothing about the values, as any and map[string]any do.
	IsFree bool

	root *node
	// By path in lower case, because package json ignores the case: whether the task takes the field whole.
	isWhole map[string]bool
}

type node struct {
	path string
	// Nil if the value is taken whole.
	children map[string]*node
}

// ShapeOf describes a type. ignored has the paths of further fields, which may be dropped.
func ShapeOf(of reflect.Type, ignored []string) *Shape {
	hash := sha256.New()
	describe(hash, of, map[reflect.Type]int{})
	shape := &Shape{Schema: fmt.Sprintf("go:%.8x", hash.Sum(nil))}
	inner := elementOf(of)
	if IsOpaque(inner) || inner.Kind() == reflect.Interface || hasElements(inner) {
		if inner.Kind() == reflect.Map {
			inner = elementOf(inner.Elem())
		}
		shape.IsFree = inner.Kind() == reflect.Interface || inner == reflect.TypeFor[json.RawMessage]()
		if HasDuration(of) {
			// The server heeds the marker only for a task that declares a list.
			shape.Paths = []string{}
		}
		return shape
	}
	// A large type is described as deeply as the bound allows.
	for depth := 1; depth <= maxDepth; depth++ {
		deeper := &Shape{Schema: shape.Schema, Paths: []string{}, isWhole: map[string]bool{}}
		deeper.root = deeper.add("", inner, depth)
		for _, path := range ignored {
			if _, isKnown := deeper.isWhole[strings.ToLower(path)]; !isKnown {
				deeper.Paths, deeper.isWhole[strings.ToLower(path)] = append(deeper.Paths, path), true
			}
		}
		if len(deeper.Paths) > maxPaths {
			break
		}
		slices.Sort(deeper.Paths)
		shape = deeper
	}
	return shape
}

// add returns the node of a value, and lists its fields down to this depth.
func (s *Shape) add(path string, of reflect.Type, depth int) *node {
	added := &node{path: path}
	if of.Kind() != reflect.Struct || IsOpaque(of) || depth == 0 {
		return added
	}
	added.children = map[string]*node{}
	for _, field := range fieldsOf(of) {
		child := s.add(strings.TrimPrefix(path+"."+field.name, "."), elementOf(field.of), depth-1)
		added.children[field.name] = child
		s.Paths, s.isWhole[strings.ToLower(child.path)] = append(s.Paths, child.path), child.children == nil
	}
	return added
}

// elementOf looks through pointers, slices and arrays.
func elementOf(of reflect.Type) reflect.Type {
	// A slice can be its own element.
	for seen := map[reflect.Type]bool{}; hasElements(of) && of.Kind() != reflect.Map && !IsOpaque(of) && !seen[of]; of = of.Elem() {
		seen[of] = true
	}
	return of
}

// describe writes what decides whether JSON fits a type. The names of Go types and the order of fields do not.
func describe(to io.Writer, of reflect.Type, seen map[reflect.Type]int) {
	if IsOpaque(of) || of == durationType {
		fmt.Fprint(to, of, ";")
		return
	}
	fmt.Fprint(to, of.Kind(), ";")
	if !hasElements(of) && of.Kind() != reflect.Struct {
		return
	}
	if number, isSeen := seen[of]; isSeen {
		fmt.Fprint(to, number, ";")
		return
	}
	if seen[of] = len(seen); hasElements(of) {
		describe(to, of.Elem(), seen)
		return
	}
	for _, field := range fieldsOf(of) {
		fmt.Fprintf(to, "%q %t %t:", field.name, field.isRequired, field.isQuoted)
		describe(to, field.of, seen)
	}
	fmt.Fprint(to, "end;")
}

// IsTyped reports whether there is a shape that lists fields.
func (s *Shape) IsTyped() bool { return s != nil && s.root != nil }

// Knows reports whether the task gets the field with this path, or may drop it.
func (s *Shape) Knows(path string) bool {
	path = strings.ToLower(path)
	if _, isListed := s.isWhole[path]; isListed || !s.IsTyped() || strings.Contains(path, "#") {
		return true
	}
	for i := range len(path) {
		if path[i] == '.' && s.isWhole[path[:i]] {
			return true
		}
	}
	return false
}

// KnowsAll reports whether the task knows every field that JSON has.
func (s *Shape) KnowsAll(data []byte) bool {
	var value any
	// What is not JSON has no fields.
	return !s.IsTyped() || !json.Valid(data) || json.Unmarshal(data, &value) == nil && s.knowsAllBelow("", value)
}

func (s *Shape) knowsAllBelow(prefix string, value any) bool {
	switch value := value.(type) {
	case []any:
		return !slices.ContainsFunc(value, func(element any) bool { return !s.knowsAllBelow(prefix, element) })
	case map[string]any:
		for name, member := range value {
			path := prefix + strings.ToLower(name)
			if !s.Knows(path) || !s.isWhole[path] && !s.knowsAllBelow(path+".", member) {
				return false
			}
		}
	}
	return true
}

// PathsWith returns the paths of the shape, and as many of another's as the bound allows, the outer ones first.
func (s *Shape) PathsWith(other *Shape) []string {
	more := slices.DeleteFunc(slices.Clone(other.Paths), func(path string) bool { return slices.Contains(s.Paths, path) })
	if len(more) == 0 {
		return s.Paths
	}
	slices.SortStableFunc(more, func(a, b string) int { return strings.Count(a, ".") - strings.Count(b, ".") })
	paths := slices.Concat(s.Paths, more[:min(len(more), maxPaths-len(s.Paths))])
	slices.Sort(paths)
	return paths
}

// paths returns the fields to list for a job.
func (n *inspection) paths() []string {
	paths := []string{}
	for used := range n.used {
		paths = append(paths, used.path)
	}
	if n.duration != nil {
		paths = append(paths, n.duration.path+durationMarker)
	}
	slices.Sort(paths)
	return paths
}

// Has reports whether JSON has a field with this path.
func Has(data []byte, path string) bool {
	var elements []json.RawMessage
	if json.Unmarshal(data, &elements) == nil {
		return slices.ContainsFunc(elements, func(element json.RawMessage) bool { return Has(element, path) })
	}
	var members map[string]json.RawMessage
	// Anything but an object has no fields.
	_ = json.Unmarshal(data, &members)
	for name, member := range members {
		if rest, isBelow := strings.CutPrefix(path, name+"."); name == path || isBelow && Has(member, rest) {
			return true
		}
	}
	return false
}
