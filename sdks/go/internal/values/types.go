package values

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"handfast/internal/jsontypes"
)

// The results of hasReader and layoutOf, by type.
var readers, layouts sync.Map

func writesItself(t reflect.Type) bool { return jsontypes.WritesJSON(t) || jsontypes.WritesText(t) }

func readsItself(t reflect.Type) bool { return jsontypes.ReadsJSON(t) || jsontypes.ReadsText(t) }

// hasReader reports whether the application's code runs when the type is read.
func hasReader(t reflect.Type) bool {
	if known, ok := readers.Load(t); ok {
		return known.(bool)
	}
	found := false
	visit(t, "", nil, func(inner reflect.Type, _ string) bool {
		isStandard := inner == reflect.TypeFor[time.Time]() ||
			inner == reflect.TypeFor[json.Number]()
		found = found || (readsItself(inner) && !isStandard)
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
				!jsontypes.ReadsText(key.Type()) {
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
		parts := layoutOf(t)
		for name, field := range parts.members {
			visit(field.Type, path+"."+name, outer, enter)
		}
		if parts.fallback != nil {
			visit(parts.fallback.Type, path, outer, enter)
		}
	}
}

// layout has the fields of a struct that encoding/json writes, with those of embedded structs.
type layout struct {
	// The keys are the names in JSON.
	members map[string]reflect.StructField
	// It is nil unless a map or a jsontext.Value is embedded.
	fallback *reflect.StructField
}

func layoutOf(t reflect.Type) layout {
	if t.Kind() != reflect.Struct {
		return layout{}
	}
	if known, ok := layouts.Load(t); ok {
		return known.(layout)
	}
	candidates := map[string][]reflect.StructField{}
	collect(t, nil, []reflect.Type{t}, candidates)
	found := layout{members: map[string]reflect.StructField{}}
	for name, fields := range candidates {
		if field, ok := dominant(fields); ok && name == fallbackName {
			found.fallback = &field
		} else if ok {
			found.members[name] = field
		}
	}
	layouts.Store(t, found)
	return found
}

// No member has this name, and fallbacks compete with each other as members of one name do.
const fallbackName = ""

func collect(
	t reflect.Type, at []int, outer []reflect.Type, candidates map[string][]reflect.StructField,
) {
	for field := range t.Fields() {
		field.Index = slices.Concat(at, field.Index)
		switch tag := jsontypes.FieldOf(field); tag.Role {
		case jsontypes.Member:
			candidates[tag.Name] = append(candidates[tag.Name], field)
		case jsontypes.Fallback:
			candidates[fallbackName] = append(candidates[fallbackName], field)
		case jsontypes.Embedded:
			if inner := jsontypes.Indirect(field.Type); !slices.Contains(outer, inner) {
				collect(inner, field.Index, append(outer, inner), candidates)
			}
		}
	}
}

// dominant chooses among fields of one name: the least deeply embedded, and then the one whose tag
// has the name. After a tie, encoding/json writes none.
func dominant(fields []reflect.StructField) (_ reflect.StructField, isWritten bool) {
	rank := func(field reflect.StructField) int {
		if jsontypes.FieldOf(field).HasNameInTag {
			return 2 * len(field.Index)
		}
		return 2*len(field.Index) + 1
	}
	slices.SortFunc(fields, func(a, b reflect.StructField) int { return rank(a) - rank(b) })
	return fields[0], len(fields) == 1 || rank(fields[0]) < rank(fields[1])
}
