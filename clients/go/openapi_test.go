package willow

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// omittedOperations are the calls that this client has no method for, with the reason.
var omittedOperations = map[string]string{
	"POST /v1/cluster/restore": "use willow cluster restore, which uploads the file, and shows the progress",

	"GET /livez":              "for those who watch processes, such as Kubernetes",
	"GET /readyz":             "for those who watch processes, such as Kubernetes",
	"GET /v1/limiter/check":   "for proxies; Client.Check does the same",
	"POST /v1/cluster/backup": "use willow backup create, which checks the file; its checksum is not in the standard library",

	"GET /v1/cluster/backups":                    "for operators: willow cluster backup list",
	"POST /v1/cluster/backups/{backup}/download": "use willow cluster backup fetch, which checks the file",
	"POST /v1/cluster/backups/{backup}/verify":   "for operators: willow cluster backup verify",
}

// A schema is a part of the API document.
type schema struct {
	Example    json.RawMessage   `json:"example"`
	Properties map[string]schema `json:"properties"`
	AllOf      []schema          `json:"allOf"`
	Ref        string            `json:"$ref"`
}

type document struct {
	Paths      map[string]map[string]json.RawMessage `json:"paths"`
	Components struct {
		// Some schemas have an enum of other things than strings, and none of these is of interest here.
		Schemas map[string]json.RawMessage `json:"schemas"`
	} `json:"components"`
}

// readDocument reads the API document of this repository.
func readDocument(t *testing.T) (document, map[string]schema) {
	t.Helper()
	text, err := os.ReadFile("../../api/openapi.json")
	if err != nil {
		t.Skip("this copy of the module is not in the repository of Willow")
	}
	var document document
	if err := json.Unmarshal(text, &document); err != nil {
		t.Fatal(err)
	}
	schemas := map[string]schema{}
	for name, text := range document.Components.Schemas {
		var schema schema
		if json.Unmarshal(text, &schema) == nil {
			schemas[name] = schema
		}
	}
	return document, schemas
}

func TestEveryOperationHasAMethod(t *testing.T) {
	document, _ := readDocument(t)
	inDocument := map[string]bool{}
	for path, methods := range document.Paths {
		for method := range methods {
			if method != "parameters" {
				inDocument[strings.ToUpper(method)+" "+path] = true
			}
		}
	}
	inClient := map[string]bool{}
	operation := regexp.MustCompile(`"((?:GET|POST|PUT|PATCH|DELETE) /[^"]+)"`)
	for _, text := range sources(t) {
		for _, found := range operation.FindAllStringSubmatch(text, -1) {
			inClient[found[1]] = true
		}
	}
	for _, operation := range slices.Sorted(maps.Keys(inDocument)) {
		if _, isOmitted := omittedOperations[operation]; isOmitted == inClient[operation] {
			t.Errorf("%s needs a method in the Go client, or a line in omittedOperations, but not both", operation)
		}
	}
	for operation := range inClient {
		if !inDocument[operation] {
			t.Errorf("the API has no operation %s", operation)
		}
	}
}

// sources returns the files of this package and of the transport that make calls.
func sources(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("*.go")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	// The transport sends batches by itself.
	files = append(files, "internal/transport/batching.go")
	var texts []string
	for _, file := range files {
		if !strings.HasSuffix(file, "_test.go") {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			texts = append(texts, string(text))
		}
	}
	return texts
}

// Some types are written by hand, because their JSON is not that of a Go struct.
func TestEveryTypeHasTheFieldsOfTheAPI(t *testing.T) {
	_, schemas := readDocument(t)
	for name, value := range schemaTypes {
		want := slices.Sorted(maps.Keys(properties(schemas, schemas[name])))
		if got := jsonFields(reflect.TypeOf(value)); !slices.Equal(got, want) {
			t.Errorf("%T has the fields\n%q, and in the API\n%q", value, got, want)
		}
	}
}

func properties(schemas map[string]schema, of schema) map[string]bool {
	if of.Ref != "" {
		return properties(schemas, schemas[of.Ref[strings.LastIndexByte(of.Ref, '/')+1:]])
	}
	found := map[string]bool{}
	for name := range of.Properties {
		found[name] = true
	}
	for _, part := range of.AllOf {
		maps.Copy(found, properties(schemas, part))
	}
	return found
}

func jsonFields(of reflect.Type) []string {
	switch of {
	case reflect.TypeFor[Tests]():
		of = reflect.TypeFor[wireTests]()
	case reflect.TypeFor[FairWeight]():
		of = reflect.TypeFor[wireWeight]()
	case reflect.TypeFor[FacetValue]():
		of = reflect.TypeFor[wireFacetValue]()
	}
	var names []string
	for i := range of.NumField() {
		if name, _, _ := strings.Cut(of.Field(i).Tag.Get("json"), ","); name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func TestExamplesAreDecodedAndEncodedWithoutLoss(t *testing.T) {
	_, schemas := readDocument(t)
	examples := 0
	for name, value := range schemaTypes {
		of := reflect.TypeOf(value)
		example := schemas[name].Example
		if example == nil {
			continue
		}
		examples++
		decoded := reflect.New(of).Interface()
		decoder := json.NewDecoder(bytes.NewReader(example))
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(decoded); err != nil {
			t.Errorf("%s: %v", of.Name(), err)
			continue
		}
		encoded, err := json.Marshal(decoded)
		if err != nil {
			t.Errorf("%s: %v", of.Name(), err)
			continue
		}
		got, want := generic(t, encoded).(map[string]any), generic(t, example).(map[string]any)
		for _, field := range zeroIsDefault[of.Name()] {
			if want[field] == json.Number("0") {
				delete(want, field)
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s was\n%s, and is\n%s", of.Name(), example, encoded)
		}
	}
	if examples < 90 {
		t.Errorf("found only %d examples", examples)
	}
}

// zeroIsDefault are fields that mean the same if they are left out.
var zeroIsDefault = map[string][]string{
	"AcquireRequest": {"wait_ms"}, "DequeueRequest": {"wait_ms"}, "EnqueueRequest": {"delay_ms"}, "IncrementRequest": {"wait_ms"},
}

// generic decodes JSON for a comparison. Large numbers stay exact.
func generic(t *testing.T, text []byte) any {
	t.Helper()
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		t.Fatal(err)
	}
	return withoutPoints(value)
}

// withoutPoints writes 2.0 as 2. In key values they differ, which has a test of its own.
func withoutPoints(value any) any {
	switch value := value.(type) {
	case json.Number:
		return json.Number(strings.TrimSuffix(string(value), ".0"))
	case []any:
		for i := range value {
			value[i] = withoutPoints(value[i])
		}
	case map[string]any:
		for key := range value {
			value[key] = withoutPoints(value[key])
		}
	}
	return value
}
