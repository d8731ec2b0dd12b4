// Package wire converts the values of tasks to and from the JSON that all languages share, and lists their fields.
//
// Package json does the encoding, so tags and custom marshalers work as usual. This package then edits the few values whose
// form differs: durations, and nil slices and maps.
package wire

import (
	"cmp"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

const null = "null"

var (
	durationType = reflect.TypeFor[time.Duration]()
	timeType     = reflect.TypeFor[time.Time]()
)

// A cache computes something once for each type.
type cache[V any] struct{ values sync.Map }

func (c *cache[V]) get(of reflect.Type, compute func(reflect.Type) V) V {
	value, isKnown := c.values.Load(of)
	if !isKnown {
		value, _ = c.values.LoadOrStore(of, compute(of))
	}
	return value.(V)
}

var opaqueTypes cache[bool]

// IsOpaque reports whether a type defines its own JSON.
func IsOpaque(of reflect.Type) bool {
	return opaqueTypes.get(of, func(of reflect.Type) bool {
		switch reflect.New(of).Interface().(type) {
		case json.Marshaler, json.Unmarshaler, encoding.TextMarshaler, encoding.TextUnmarshaler:
			return true
		}
		return false
	})
}

// A field is a member of the JSON object of a struct.
type field struct {
	name  string
	index []int
	of    reflect.Type
	// Whether a tag has named it, has the option "string", and is willow:"required".
	isNamed, isQuoted, isRequired bool
}

var structFields cache[[]field]

// fieldsOf returns the fields that package json uses, sorted by name.
func fieldsOf(of reflect.Type) []field {
	return structFields.get(of, func(of reflect.Type) (visible []field) {
		// Of several with one name, the least nested wins, and then the one with a tag. In a tie, none does.
		rank := func(f field) int {
			if f.isNamed {
				return 2 * len(f.index)
			}
			return 2*len(f.index) + 1
		}
		all := candidates(of, nil, nil)
		slices.SortFunc(all, func(a, b field) int { return cmp.Or(cmp.Compare(a.name, b.name), rank(a)-rank(b)) })
		for i, f := range all {
			isTied := i+1 < len(all) && all[i+1].name == f.name && rank(all[i+1]) == rank(f)
			if !isTied && (i == 0 || all[i-1].name != f.name) {
				visible = append(visible, f)
			}
		}
		return visible
	})
}

// candidates returns the fields of a struct and of those that it embeds. outer has the structs that embed it.
func candidates(of reflect.Type, index []int, outer []reflect.Type) (all []field) {
	if slices.Contains(outer, of) {
		return nil
	}
	for i := range of.NumField() {
		member, index := of.Field(i), append(slices.Clone(index), i)
		tag, inner := member.Tag.Get("json"), member.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		name, options, _ := strings.Cut(tag, ",")
		switch embedsStruct := member.Anonymous && inner.Kind() == reflect.Struct; {
		case tag == "-", !member.IsExported() && !embedsStruct:
		case embedsStruct && name == "":
			all = append(all, candidates(inner, index, append(outer, of))...)
		default:
			all = append(all, field{
				name: cmp.Or(name, member.Name), index: index, of: member.Type, isNamed: name != "",
				isQuoted:   inner == durationType && slices.Contains(strings.Split(options, ","), "string"),
				isRequired: member.Tag.Get("willow") == "required",
			})
		}
	}
	return all
}

// findField returns the position of the field for a JSON name, or -1. Like package json, it prefers an exact match.
func findField(fields []field, name string) int {
	if at := slices.IndexFunc(fields, func(f field) bool { return f.name == name }); at >= 0 {
		return at
	}
	return slices.IndexFunc(fields, func(f field) bool { return strings.EqualFold(f.name, name) })
}

func hasElements(of reflect.Type) bool {
	return of.Kind() == reflect.Pointer || of.Kind() == reflect.Slice || of.Kind() == reflect.Array || of.Kind() == reflect.Map
}

func isBytes(of reflect.Type) bool {
	return of.Kind() == reflect.Slice && of.Elem().Kind() == reflect.Uint8 && !IsOpaque(of.Elem())
}
