// Package values writes the input and the outputs of a saga's functions so that they arrive as they
// were given, and names the part that would not. No error has a value in its text.
package values

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"strconv"

	"handfast/internal/guesses"
	"handfast/internal/wire"
)

type object = map[string]any

// It ends the search in a value that contains itself.
const searchDepthMax = 12

// Written is a value as JSON.
type Written struct {
	// Tree has an empty list or object for each nil slice or map.
	Tree any
	// Loss says why a reader of Tree would not get the value that was given, or is nil.
	Loss error
	// ErrorPath names a field of the type error that is set, if Tree cannot be read.
	ErrorPath string
	// plain is what encoding/json writes.
	plain any
	// made has the paths of the defaults that would be others in a repeated start.
	made defaultPaths
}

// Write returns the JSON of a value whose name is root. Lists has the expressions of for_each: a
// list that one of them names is written also if it is empty and has omitempty.
//
// A default that the type's UnmarshalJSON makes is written too, so that all readers get the same.
// It fails only for a value that has no JSON.
func Write[T any](value *T, root string, lists []string) (written Written, _ error) {
	given := reflect.ValueOf(value).Elem()
	text, err := json.Marshal(value)
	if err != nil {
		path := cmp.Or(findPath(given, root, 0, isNonFinite), root)
		return written, fmt.Errorf("`%s`: %w", path, err)
	}
	if err = wire.Decode(text, &written.plain); err != nil {
		return written, err
	}
	written.Tree = withEmptyLists(given, written.plain, root, lists)
	arriving, err := read[T](written.Tree)
	if err == nil && hasReader(given.Type()) {
		written.Tree, written.made = withDefaults(written.Tree, arriving, root)
		arriving, err = read[T](written.Tree)
	}
	if err != nil {
		written.Loss = fmt.Errorf("`%s` cannot be read from its own JSON: %w", root, err)
		written.ErrorPath = findPath(given, root, 0, isError)
		return written, nil
	}
	written.Loss = checkArrival(given, reflect.ValueOf(arriving).Elem(), root)
	if written.Loss == nil {
		_, written.Loss = checkFixed(written.Tree, arriving, root)
	}
	return written, nil
}

func read[T any](tree any) (*T, error) {
	text, err := json.Marshal(tree)
	if err != nil {
		return nil, err
	}
	value := new(T)
	return value, wire.Decode(text, value)
}

// WithEmptyLists returns a value whose JSON is the same, except that each nil slice or map inside
// it is empty.
func WithEmptyLists(value any) any {
	plain := treeOf(value)
	if plain == nil {
		return value
	}
	tree := withEmptyLists(reflect.ValueOf(value), plain, "", nil)
	if reflect.DeepEqual(tree, plain) {
		// A tree has lost the order of the fields.
		return value
	}
	return tree
}

func withEmptyLists(value reflect.Value, tree any, path string, lists []string) any {
	for value.Kind() == reflect.Pointer || value.Kind() == reflect.Interface {
		value = value.Elem()
	}
	if !value.IsValid() || writesItself(value.Type()) {
		return tree
	}
	switch typed := tree.(type) {
	case nil:
		if value.Kind() == reflect.Map {
			return object{}
		} else if value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Uint8 {
			return ""
		} else if value.Kind() == reflect.Slice {
			return []any{}
		}
	case []any:
		items := make([]any, len(typed))
		for at, item := range typed {
			items[at] = withEmptyLists(value.Index(at), item, path+"."+strconv.Itoa(at), lists)
		}
		return items
	case object:
		return objectWithEmptyLists(value, typed, path, lists)
	}
	return tree
}

func objectWithEmptyLists(value reflect.Value, tree object, path string, lists []string) object {
	result := maps.Clone(tree)
	for name, part := range namedParts(value) {
		inner := path + "." + name
		if item, isWritten := tree[name]; isWritten {
			result[name] = withEmptyLists(part, item, inner, lists)
		} else if part.Kind() == reflect.Slice && part.Len() == 0 &&
			guesses.NamesList(lists, inner) {
			result[name] = []any{}
		}
	}
	return result
}

// namedParts returns the entries of a map or the fields of a struct, by their names in JSON.
func namedParts(value reflect.Value) map[string]reflect.Value {
	parts := map[string]reflect.Value{}
	if value.Kind() == reflect.Map {
		for key, item := range value.Seq2() {
			parts[keyText(key)] = item
		}
	}
	fields := layoutOf(value.Type())
	if fields.fallback != nil {
		others, _ := value.FieldByIndexErr(fields.fallback.Index)
		if others = reflect.Indirect(others); others.Kind() == reflect.Map {
			parts = namedParts(others)
		}
	}
	for name, field := range fields.members {
		if part, err := value.FieldByIndexErr(field.Index); err == nil {
			parts[name] = part
		}
	}
	return parts
}

func keyText(key reflect.Value) string {
	if key.Kind() == reflect.String {
		return key.String()
	}
	if key.CanInterface() {
		switch writer := key.Interface().(type) {
		case encoding.TextAppender:
			text, _ := writer.AppendText(nil)
			return string(text)
		case encoding.TextMarshaler:
			text, _ := writer.MarshalText()
			return string(text)
		}
	}
	if key.CanInt() {
		return strconv.FormatInt(key.Int(), 10)
	} else if key.CanUint() {
		return strconv.FormatUint(key.Uint(), 10)
	}
	return ""
}

func isNonFinite(value reflect.Value) bool {
	return value.CanFloat() && (math.IsNaN(value.Float()) || math.IsInf(value.Float(), 0))
}

func isError(value reflect.Value) bool {
	return value.Type() == reflect.TypeFor[error]() && !value.IsNil()
}

// findPath returns the path of a written part that matches, or "".
func findPath(
	value reflect.Value, path string, depth int, matches func(reflect.Value) bool,
) (found string) {
	switch kind := value.Kind(); {
	case depth > searchDepthMax, !value.IsValid():
	case matches(value):
		return path
	case kind == reflect.Pointer, kind == reflect.Interface:
		return findPath(value.Elem(), path, depth+1, matches)
	case kind == reflect.Slice, kind == reflect.Array:
		for at := 0; at < value.Len() && found == ""; at++ {
			found = findPath(value.Index(at), path+"."+strconv.Itoa(at), depth+1, matches)
		}
	case kind == reflect.Map, kind == reflect.Struct:
		for name, part := range namedParts(value) {
			found = cmp.Or(found, findPath(part, path+"."+name, depth+1, matches))
		}
	}
	return found
}
