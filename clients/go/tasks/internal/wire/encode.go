package wire

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"
)

// Encoded is a value as JSON, with what a producer has to know about it.
type Encoded struct {
	JSON json.RawMessage
	// What the job lists: the paths of the fields that are not zero, and markers. Nil if they are unknown.
	Fields []string
	// The first string that is not valid UTF-8. In the JSON, its invalid bytes have become U+FFFD.
	InvalidText string
}

// A form says how durations are written.
type form struct{ hasNanoseconds bool }

// Marshal encodes what a pointer refers to. shape is that of its type, or nil.
func Marshal(pointer any, shape *Shape) (Encoded, error) { return form{}.marshal(pointer, shape) }

// MarshalNanoseconds is [Marshal] for a reader of an earlier version, which expects a duration as a number.
func MarshalNanoseconds(pointer any, shape *Shape) (Encoded, error) {
	return form{hasNanoseconds: true}.marshal(pointer, shape)
}

func (f form) marshal(pointer any, shape *Shape) (Encoded, error) {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	// This refuses cycles, so the walks below end.
	err := encoder.Encode(pointer)
	if err != nil {
		return Encoded{}, err
	}
	value, data, found := reflect.ValueOf(pointer).Elem(), bytes.TrimSpace(buffer.Bytes()), inspection{used: map[*node]bool{}}
	root := new(node)
	if shape.IsTyped() {
		root = shape.root
	}
	if found.visit(value, root); found.needsEdit {
		data, err = f.write(value, data)
	}
	if err == nil && needsReading(value.Type()) {
		// The receiver would miss a required field that is nil or omitted.
		_, err = read(value.Type(), data)
	}
	encoded := Encoded{JSON: data, InvalidText: found.invalidText}
	if shape.IsTyped() {
		encoded.Fields = found.paths()
	} else if shape != nil && found.duration != nil {
		encoded.MarkDuration()
	}
	return encoded, err
}

// MarkDuration keeps the job from workers that expect nanoseconds. It leaves untyped data with fields without a list, because
// a worker takes any list as complete, and could drop one of them.
func (e *Encoded) MarkDuration() {
	if (e.Fields != nil || !hasObject(e.JSON)) && !slices.Contains(e.Fields, durationMarker) {
		e.Fields = append(e.Fields, durationMarker)
	}
}

func hasObject(data []byte) bool {
	for decoder := json.NewDecoder(bytes.NewReader(data)); ; {
		if token, err := decoder.Token(); err != nil || token == json.Delim('{') {
			return err == nil
		}
	}
}

// An inspection is what a walk through a value has found.
type inspection struct {
	needsEdit   bool
	used        map[*node]bool
	invalidText string
	// Where the first duration is.
	duration *node
}

// visit walks through a value that belongs to this node of its shape.
func (n *inspection) visit(value reflect.Value, at *node) {
	switch of := value.Type(); {
	case of == durationType:
		if n.needsEdit = true; n.duration == nil {
			n.duration = at
		}
	case of == timeType:
		_, hasOddZone := inOddZone(value)
		n.needsEdit = n.needsEdit || hasOddZone
	case of.Kind() == reflect.Pointer || of.Kind() == reflect.Interface:
		if !value.IsNil() {
			n.visit(value.Elem(), at)
		}
	case of.Kind() == reflect.String:
		if n.invalidText == "" && !utf8.ValidString(value.String()) && !IsOpaque(of) {
			n.invalidText = value.String()
		}
	case of.Kind() != reflect.Struct && !hasElements(of), IsOpaque(of):
	case of.Kind() == reflect.Struct:
		n.visitFields(value, at)
	case of.Kind() != reflect.Array && value.IsNil():
		n.needsEdit = true
	case of.Kind() == reflect.Map:
		for key, element := range value.Seq2() {
			if key.Kind() == reflect.String {
				n.visit(key, at)
			}
			n.visit(element, at)
		}
	case !isBytes(of):
		for i := range value.Len() {
			n.visit(value.Index(i), at)
		}
	}
}

func (n *inspection) visitFields(value reflect.Value, at *node) {
	for _, field := range fieldsOf(value.Type()) {
		member, err := value.FieldByIndexErr(field.index)
		if err != nil {
			// It belongs to an embedded pointer that is nil.
			continue
		}
		inner := at
		if child := at.children[field.name]; child != nil {
			isEmpty := (member.Kind() == reflect.Slice || member.Kind() == reflect.Map) && member.Len() == 0
			if inner = child; !isEmpty && !member.IsZero() {
				n.used[child] = true
			}
		}
		if !field.isQuoted {
			n.visit(member, inner)
		}
	}
}

// inOddZone reports whether the UTC offset of a time has seconds, which RFC 3339 would drop.
func inOddZone(value reflect.Value) (time.Time, bool) {
	if !value.CanInterface() {
		return time.Time{}, false
	}
	moment, _ := reflect.TypeAssert[time.Time](value)
	_, offset := moment.Zone()
	return moment, offset%60 != 0
}

// write edits what package json has made of a value.
func (f form) write(value reflect.Value, data []byte) ([]byte, error) {
	switch of := value.Type(); {
	case of == durationType && !f.hasNanoseconds:
		return strconv.AppendQuote(nil, formatDuration(time.Duration(value.Int()))), nil
	case of == timeType:
		if moment, hasOddZone := inOddZone(value); hasOddZone {
			return moment.UTC().MarshalJSON()
		}
	case of.Kind() == reflect.Pointer || of.Kind() == reflect.Interface:
		if !value.IsNil() {
			return f.write(value.Elem(), data)
		}
	case of.Kind() != reflect.Struct && !hasElements(of), IsOpaque(of):
	case of.Kind() == reflect.Struct:
		return f.writeFields(value, data)
	case of.Kind() == reflect.Map:
		return f.writeMap(value, data)
	case isBytes(of):
		if value.IsNil() {
			return []byte(`""`), nil
		}
	case value.Len() == 0:
		return []byte("[]"), nil
	default:
		return edit(data, '[', func(_ string, i int, element []byte) ([]byte, error) { return f.write(value.Index(i), element) })
	}
	return data, nil
}

func (f form) writeFields(value reflect.Value, data []byte) ([]byte, error) {
	fields := fieldsOf(value.Type())
	return edit(data, '{', func(name string, _ int, member []byte) ([]byte, error) {
		if at := findField(fields, name); at >= 0 && !fields[at].isQuoted {
			return f.write(value.FieldByIndex(fields[at].index), member)
		}
		return member, nil
	})
}

func (f form) writeMap(value reflect.Value, data []byte) ([]byte, error) {
	if value.IsNil() {
		return []byte("{}"), nil
	}
	byName := make(map[string]reflect.Value, value.Len())
	for key, element := range value.Seq2() {
		byName[nameOf(key)] = element
	}
	return edit(data, '{', func(name string, _ int, member []byte) ([]byte, error) {
		if element, isFound := byName[name]; isFound {
			return f.write(element, member)
		}
		return member, nil
	})
}

// nameOf returns the JSON name of a map key that package json has accepted.
func nameOf(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return key.String()
	}
	if marshaler, isText := reflect.TypeAssert[encoding.TextMarshaler](key); isText {
		text, _ := marshaler.MarshalText()
		return string(text)
	}
	if key.CanInt() {
		return strconv.FormatInt(key.Int(), 10)
	}
	return strconv.FormatUint(key.Uint(), 10)
}
