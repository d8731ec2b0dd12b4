package tasks

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"

	willow "github.com/willow-project/willow/clients/go"
	"github.com/willow-project/willow/clients/go/tasks/internal/wire"
)

var (
	// ErrInvalidInput means that an input does not fit its type, has failed validation, or lacks a key.
	ErrInvalidInput = errors.New("invalid input")
	// ErrInvalidOutput means that an output does not fit its type, or has failed validation.
	ErrInvalidOutput = errors.New("invalid output")
)

// None is the input or output of a task that has none.
type None = struct{}

func isNone[T any]() bool { return reflect.TypeFor[T]() == reflect.TypeFor[None]() }

const null = "null"

// checkExported refuses a struct with only unexported fields. Package json would write {}, and the task would get zero values.
// outer has the types that contain this one.
func checkExported(of reflect.Type, outer []reflect.Type) error {
	if wire.IsOpaque(of) || slices.Contains(outer, of) {
		return nil
	}
	outer = append(outer, of)
	switch of.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return checkExported(of.Elem(), outer)
	case reflect.Struct:
		fields := slices.DeleteFunc(reflect.VisibleFields(of), func(field reflect.StructField) bool { return !field.IsExported() })
		if len(fields) == 0 && of.Size() > 0 {
			return fmt.Errorf("%s has no exported field, so its JSON would be empty; capitalize its fields, or use tasks.None", of)
		}
		for _, field := range fields {
			if field.Anonymous || len(field.Index) > 1 || field.Tag.Get("json") == "-" {
				continue
			}
			if err := checkExported(field.Type, outer); err != nil {
				return fmt.Errorf(`the field %s, which lacks the tag json:"-": %w`, field.Name, err)
			}
		}
	}
	return nil
}

// encode validates a value, and returns its JSON. shape can be nil. Errors wrap invalid.
func encode[T any](app *App, value T, shape *wire.Shape, invalid error) (wire.Encoded, error) {
	return encodeWith(wire.Marshal, app, value, shape, invalid)
}

// encodeOutput answers in the form that the job's producer reads. Only those of earlier versions expect nanoseconds, and their
// jobs are not declared. An earlier server shows that only by the list of fields.
func encodeOutput[T any](job *Job, output T) (wire.Encoded, error) {
	if job.local == nil && job.Item.Fields == nil && !job.Item.Declared {
		return encodeWith(wire.MarshalNanoseconds, job.task.app, output, nil, ErrInvalidOutput)
	}
	return encode(job.task.app, output, nil, ErrInvalidOutput)
}

func encodeWith[T any](
	marshal func(any, *wire.Shape) (wire.Encoded, error), app *App, value T, shape *wire.Shape, invalid error,
) (encoded wire.Encoded, err error) {
	if err = app.validate(reflect.ValueOf(&value).Elem()); err == nil {
		encoded, err = marshal(&value, shape)
	}
	// For an output, a replaced character is a smaller loss than the finished work.
	if err == nil && encoded.InvalidText != "" && invalid == ErrInvalidInput {
		err = fmt.Errorf("the string %.64q is not valid UTF-8; use []byte, or strings.ToValidUTF8", encoded.InvalidText)
	}
	if err != nil {
		return wire.Encoded{}, fmt.Errorf("%w: %w", invalid, err)
	}
	return encoded, nil
}

// decode is the inverse of encode. Missing data counts as null.
func decode[T any](app *App, data []byte, invalid error) (value T, err error) {
	reflected := reflect.ValueOf(&value).Elem()
	switch {
	case isNone[T]():
	case len(data) > 0 && string(data) != null:
		err = wire.Unmarshal(data, &value)
	case !isNullable(reflected.Type()):
		// Package json would leave the zero value, and the task would run with it.
		err = fmt.Errorf("expected %s, but got null; use a pointer if it is optional", reflected.Type())
	}
	if err == nil {
		err = app.validate(reflected)
	}
	if err != nil {
		return *new(T), fmt.Errorf("%w: %w", invalid, err)
	}
	return value, nil
}

func isNullable(of reflect.Type) bool {
	if of.Size() == 0 {
		return true
	}
	zero, _ := json.Marshal(reflect.New(of).Interface())
	return string(zero) == null
}

// validate checks an addressable value, and the elements of a slice.
func (a *App) validate(value reflect.Value) error {
	for value.Kind() == reflect.Pointer {
		if value.IsNil() {
			return nil
		}
		value = value.Elem()
	}
	pointer := value.Addr().Interface()
	// Validators refuse structs that are scalars in JSON, such as time.Time.
	_, isScalar := pointer.(interface{ MarshalText() ([]byte, error) })
	if value.Kind() == reflect.Struct && !isScalar && a.config.Validate != nil {
		if err := a.config.Validate(pointer); err != nil {
			return err
		}
	}
	if _, isMerge := pointer.(mergeInput); isMerge {
		if err := cmp.Or(a.validate(value.FieldByName("Results")), a.validate(value.FieldByName("Args"))); err != nil {
			return err
		}
	}
	if value.Kind() == reflect.Slice && value.Type().Elem().Kind() != reflect.Uint8 {
		for i := range value.Len() {
			if err := a.validate(value.Index(i)); err != nil {
				return fmt.Errorf("element %d: %w", i, err)
			}
		}
	}
	if own, hasOwn := pointer.(interface{ Validate() error }); hasOwn {
		return own.Validate()
	}
	return nil
}

// keyValues takes the keys from JSON, so that their types are the same in all languages. A later input has precedence.
func (d *definition) keyValues(inputs ...json.RawMessage) (willow.KV, error) {
	keyValues := willow.KV{taskKey: d.name}
	if len(d.keys) == 0 {
		return keyValues, nil
	}
	fields := map[string]any{}
	for _, input := range inputs {
		var more map[string]any
		decoder := json.NewDecoder(bytes.NewReader(input))
		decoder.UseNumber()
		// An input that is not an object has no fields, which is reported below.
		_ = decoder.Decode(&more)
		maps.Copy(fields, more)
	}
	for _, key := range d.keys {
		switch value := fields[key].(type) {
		case string, bool:
			keyValues[key] = value
		case json.Number:
			keyValues[key] = numberOf(value)
		default:
			return nil, fmt.Errorf("%w: the key %q needs a JSON field of that name with a string, number or bool; the fields are %q",
				ErrInvalidInput, key, slices.Sorted(maps.Keys(fields)))
		}
	}
	return keyValues, nil
}

func numberOf(number json.Number) any {
	if signed, err := number.Int64(); err == nil {
		return signed
	}
	if unsigned, err := strconv.ParseUint(number.String(), 10, 64); err == nil {
		return unsigned
	}
	// A number out of range becomes infinite, which the client refuses.
	float, _ := number.Float64()
	return float
}
