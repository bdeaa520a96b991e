// Package schema derives a JSON Schema from a Go type. It accepts all that encoding/json writes for
// the type, and says nothing where a type writes its own JSON.
package schema

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"time"

	"handfast/internal/jsontypes"
)

type object = map[string]any

// Of returns the schema of a type.
func Of(t reflect.Type) map[string]any { return of(t, nil) }

func of(t reflect.Type, outer []reflect.Type) object {
	switch {
	case t == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[json.Number]():
		return object{"type": "number"}
	case slices.Contains(outer, t), jsontypes.WritesJSON(t), jsontypes.ReadsJSON(t):
		return object{}
	case jsontypes.WritesText(t):
		return object{"type": "string"}
	}
	outer = append(outer, t)
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.Bool:
		return object{"type": "boolean"}
	case t.Kind() == reflect.String:
		return object{"type": "string"}
	case zero.CanInt():
		return object{"type": "integer"}
	case zero.CanUint():
		return object{"type": "integer", "minimum": 0}
	case zero.CanFloat():
		return object{"type": "number"}
	case t.Kind() == reflect.Pointer:
		return orNull(of(t.Elem(), outer))
	case t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return object{"type": []string{"string", "array", "null"}}
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		return orNull(object{"type": "array", "items": of(t.Elem(), outer)})
	case t.Kind() == reflect.Map:
		return orNull(object{"type": "object", "additionalProperties": of(t.Elem(), outer)})
	case t.Kind() == reflect.Struct:
		return ofStruct(t, outer)
	}
	return object{}
}

func orNull(schema object) object {
	if name, ok := schema["type"].(string); ok {
		schema["type"] = []string{name, "null"}
	}
	return schema
}

type field struct {
	schema     object
	isRequired bool
}

func ofStruct(t reflect.Type, outer []reflect.Type) object {
	fields, properties, required := map[string]field{}, object{}, []string{}
	collect(t, outer, true, fields)
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		properties[name] = fields[name].schema
		if fields[name].isRequired {
			required = append(required, name)
		}
	}
	return object{"type": "object", "properties": properties, "required": required}
}

func collect(t reflect.Type, outer []reflect.Type, isPresent bool, fields map[string]field) {
	for one := range t.Fields() {
		tag, isPointer := jsontypes.FieldOf(one), one.Type.Kind() == reflect.Pointer
		inner := jsontypes.Indirect(one.Type)
		if tag.Role == jsontypes.Embedded && !slices.Contains(outer, inner) {
			collect(inner, append(outer, inner), isPresent && !isPointer, fields)
		}
		// The members of a fallback need no entry, because the schema allows further properties.
		if tag.Role != jsontypes.Member {
			continue
		}
		name, has := tag.Name, tag.HasOption
		found := field{of(one.Type, outer), isPresent && !isPointer}
		found.isRequired = found.isRequired && !has("omitempty") && !has("omitzero")
		if has("string") {
			found.schema = object{}
		}
		// Of two fields with one name, encoding/json writes either or none.
		if _, isSecond := fields[name]; isSecond {
			found = field{schema: object{}}
		}
		fields[name] = found
	}
}
