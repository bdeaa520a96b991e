package handfast

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// The fields of the API that the SDK's types lack on purpose. Durations with units do too.
var leftOut = map[reflect.Type][]string{
	// The SDK sets these itself; `hold` is for callers that have no block.
	reflect.TypeFor[Request]():    {"open", "owner", "joinable", "sessions", "wait", "hold"},
	reflect.TypeFor[SagaRun]():    {"wait"},
	reflect.TypeFor[SagaConfig](): {"branches", "defaults"},
	// The SDK reads events outside transactions, and sends the other two in the saga's defaults.
	reflect.TypeFor[Branch](): {"read", "on_exhausted", "limit"},
	// It is made from KeyTag.
	reflect.TypeFor[GroupSettings](): {"key"},
}

type apiSchemas map[string]object

// forms returns the alternatives of a schema.
func (all apiSchemas) forms(schema object) (found []object) {
	if ref, ok := schema["$ref"].(string); ok {
		return all.forms(all[ref[strings.LastIndex(ref, "/")+1:]])
	}
	for _, word := range []string{"oneOf", "anyOf", "allOf"} {
		inner, _ := schema[word].([]any)
		for _, one := range inner {
			found = append(found, all.forms(one.(object))...)
		}
	}
	if found == nil {
		return []object{schema}
	}
	return found
}

func jsonType(t reflect.Type) string {
	switch kind := t.Kind(); {
	case kind == reflect.String:
		return "string"
	case kind == reflect.Bool:
		return "boolean"
	case reflect.Zero(t).CanInt():
		return "integer"
	case kind == reflect.Slice || t == reflect.TypeFor[Statement]():
		return "array"
	}
	return "object"
}

func (all apiSchemas) check(t *testing.T, place string, typ reflect.Type, schema object) {
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}
	if typ.Kind() == reflect.Interface || typ == reflect.TypeFor[json.RawMessage]() {
		return
	}
	forms := all.forms(schema)
	at := slices.IndexFunc(forms, func(form object) bool {
		names, _ := form["type"].([]any)
		return form["type"] == jsonType(typ) || slices.Contains(names, any(jsonType(typ)))
	})
	switch {
	case at < 0:
		t.Errorf("%s is no %s in the API", place, jsonType(typ))
	case typ.Kind() == reflect.Slice:
		all.check(t, place, typ.Elem(), forms[at]["items"].(object))
	case typ.Kind() == reflect.Map && typ.Elem().Kind() != reflect.Interface:
		all.check(t, place, typ.Elem(), forms[at]["additionalProperties"].(object))
	case typ == reflect.TypeFor[EventCheck]():
		fields := object{}
		for _, form := range forms {
			maps.Copy(fields, form["properties"].(object))
		}
		all.checkFields(t, place, typ, fields)
	case typ.Kind() == reflect.Struct && typ != reflect.TypeFor[Statement]():
		all.checkFields(t, place, typ, maps.Clone(forms[at]["properties"].(object)))
	}
}

func (all apiSchemas) checkFields(t *testing.T, place string, typ reflect.Type, fields object) {
	for field := range typ.Fields() {
		name, _, _ := strings.Cut(cmp.Or(field.Tag.Get("api"), field.Tag.Get("json")), ",")
		if name == "-" {
			continue
		}
		if schema, ok := fields[name].(object); ok {
			all.check(t, place+"."+name, field.Type, schema)
		} else {
			t.Errorf("the API has no %s.%s", place, name)
		}
		if field.Type == reflect.TypeFor[time.Duration]() {
			delete(fields, strings.TrimSuffix(name, "_ms"))
		}
		delete(fields, name)
	}
	// Of a response, the SDK reads only what it needs.
	for name := range fields {
		if typ.Field(0).Tag.Get("api") != "" && !slices.Contains(leftOut[typ], name) {
			t.Errorf("%s lacks the API's %s.%s", typ, place, name)
		}
	}
}

// The public types are written by hand, because they have types and tags of their own.
func TestTypesAreThoseOfTheOpenAPIDocument(t *testing.T) {
	text, err := os.ReadFile("../../docs/openapi.json")
	var document struct{ Components struct{ Schemas apiSchemas } }
	if err = cmp.Or(err, json.Unmarshal(text, &document)); err != nil {
		t.Fatal(err)
	}
	types := map[string]any{
		"BeginTransaction": Request{}, "RunSaga": SagaRun{}, "SagaDefinition": SagaConfig{},
		"Receipt": Receipt{}, "AbortReason": Reason{}, "AppendEvents": Append{},
		"AppendedEvents": Appended{}, "GroupSettings": GroupSettings{},
		"TakeCut": SnapshotRequest{}, "StepLimit": StepLimit{},
	}
	all := document.Components.Schemas
	for name, value := range types {
		all.check(t, name, reflect.TypeOf(value), all[name])
	}
}
