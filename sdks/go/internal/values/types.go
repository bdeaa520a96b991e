package values

import (
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// The results of hasReader and writtenFields, by type.
var readers, fieldsByType sync.Map

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

func writesItself(t reflect.Type) bool {
	return implements[json.Marshaler](t) || implements[encoding.TextMarshaler](t)
}

func readsItself(t reflect.Type) bool {
	return implements[json.Unmarshaler](t) || implements[encoding.TextUnmarshaler](t)
}

// hasReader reports whether the application's code runs when the type is read.
func hasReader(t reflect.Type) bool {
	if known, ok := readers.Load(t); ok {
		return known.(bool)
	}
	found := false
	visit(t, "", nil, func(inner reflect.Type, _ string) bool {
		found = found || (readsItself(inner) && inner != reflect.TypeFor[time.Time]())
		return !found
	})
	readers.Store(t, found)
	return found
}

// Check returns an error if the type shows that its values cannot be read from JSON.
func Check(t reflect.Type, root string) (err error) {
	visit(t, root, nil, func(inner reflect.Type, path string) bool {
		if readsItself(inner) || err != nil {
			return false
		}
		switch inner.Kind() {
		case reflect.Interface:
			// After a success an error is nil, and Write refuses any other.
			if inner.NumMethod() > 0 && inner != reflect.TypeFor[error]() {
				err = fmt.Errorf("`%s` is the interface %s, and JSON does not say which type is "+
					"in it: use a struct with a pointer for each type, or write UnmarshalJSON",
					path, inner)
			}
		case reflect.Chan, reflect.Func, reflect.Complex64, reflect.Complex128:
			err = fmt.Errorf("`%s` is a %s, which is no JSON: use another type", path, inner.Kind())
		case reflect.Map:
			key := reflect.Zero(inner.Key())
			if key.Kind() != reflect.String && !key.CanInt() && !key.CanUint() &&
				!implements[encoding.TextUnmarshaler](key.Type()) {
				err = fmt.Errorf("the keys of `%s` cannot be keys in JSON: use strings", path)
			}
		}
		return true
	})
	return err
}

// visit calls enter for a type and, while that returns true, for the types in its JSON.
func visit(
	t reflect.Type, path string, outer []reflect.Type, enter func(reflect.Type, string) bool,
) {
	if slices.Contains(outer, t) || !enter(t, path) {
		return
	}
	outer = append(outer, t)
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		visit(t.Elem(), path, outer, enter)
	case reflect.Struct:
		for name, field := range writtenFields(t) {
			visit(field.Type, path+"."+name, outer, enter)
		}
	}
}

// writtenFields returns the fields of a struct by their names in JSON. Of two fields with one name,
// it has the one that is embedded less deeply.
func writtenFields(t reflect.Type) map[string]reflect.StructField {
	if t.Kind() != reflect.Struct {
		return nil
	}
	if known, ok := fieldsByType.Load(t); ok {
		return known.(map[string]reflect.StructField)
	}
	fields := map[string]reflect.StructField{}
	collect(t, nil, []reflect.Type{t}, fields)
	fieldsByType.Store(t, fields)
	return fields
}

func collect(
	t reflect.Type, at []int, outer []reflect.Type, fields map[string]reflect.StructField,
) {
	for field := range t.Fields() {
		field.Index = slices.Concat(at, field.Index)
		name, isWritten := nameOf(field)
		other, isTaken := fields[name]
		if inner := embeddedStruct(field); isWritten && name == "" {
			if !slices.Contains(outer, inner) {
				collect(inner, field.Index, append(outer, inner), fields)
			}
		} else if isWritten && (!isTaken || len(other.Index) > len(field.Index)) {
			fields[name] = field
		}
	}
}

// nameOf returns the name of a field in JSON, which is empty for an embedded struct without a tag.
func nameOf(field reflect.StructField) (name string, isWritten bool) {
	tag, isEmbedded := field.Tag.Get("json"), embeddedStruct(field) != nil
	if tag == "-" || (!field.IsExported() && !isEmbedded) {
		return field.Name, false
	}
	if name, _, _ = strings.Cut(tag, ","); name == "" && !isEmbedded {
		name = field.Name
	}
	return name, true
}

func embeddedStruct(field reflect.StructField) reflect.Type {
	inner := field.Type
	if inner.Kind() == reflect.Pointer {
		inner = inner.Elem()
	}
	if !field.Anonymous || inner.Kind() != reflect.Struct {
		return nil
	}
	return inner
}
