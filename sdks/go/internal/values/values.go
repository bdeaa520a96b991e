// Package values writes the input and the outputs of a saga's functions so that they arrive as they
// were given, and names the part that would not. No error has a value in its text.
package values

import (
	"encoding"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"handfast/internal/wire"
)

type object = map[string]any

// It ends the search in a value that contains itself.
const searchDepthMax = 12

// Written is a value as JSON.
type Written struct {
	// Tree has an empty list or object for each nil slice or map.
	Tree any
	// plain is what encoding/json writes.
	plain any
	// made has the paths of the defaults that would be others in a repeated start.
	made []string
}

// Write returns the JSON of a value whose name is root. Lists has the expressions of for_each: a
// list that one of them names is written also if it is empty and has omitempty.
//
// A default that the type's UnmarshalJSON makes is written too, so that all readers get the same.
func Write[T any](value *T, root string, lists []string) (written Written, _ error) {
	given := reflect.ValueOf(value).Elem()
	text, err := json.Marshal(value)
	if err != nil {
		return written, fmt.Errorf("`%s`: %w", nonFinite(given, root, 0, root), err)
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
		return written, fmt.Errorf("`%s` cannot be read from its own JSON: %w", root, err)
	}
	if err := checkArrival(given, reflect.ValueOf(arriving).Elem(), root); err != nil {
		return written, err
	}
	return written, checkFixed(written.Tree, arriving, root)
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
		} else if part.Kind() == reflect.Slice && part.Len() == 0 && isNamedIn(lists, inner) {
			result[name] = []any{}
		}
	}
	return result
}

func isNamedIn(expressions []string, path string) bool {
	return slices.ContainsFunc(expressions, func(expression string) bool {
		return strings.Contains(expression, path) && !strings.Contains(expression, "has("+path)
	})
}

// namedParts returns the entries of a map or the fields of a struct, by their names in JSON.
func namedParts(value reflect.Value) map[string]reflect.Value {
	parts := map[string]reflect.Value{}
	if value.Kind() == reflect.Map {
		for key, item := range value.Seq2() {
			parts[keyText(key)] = item
		}
	}
	for name, field := range writtenFields(value.Type()) {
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
		if writer, ok := key.Interface().(encoding.TextMarshaler); ok {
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

// nonFinite returns the path of a NaN or an infinity, and otherwise the fallback.
func nonFinite(value reflect.Value, path string, depth int, fallback string) string {
	switch kind := value.Kind(); {
	case depth > searchDepthMax:
	case value.CanFloat() && (math.IsNaN(value.Float()) || math.IsInf(value.Float(), 0)):
		return path
	case kind == reflect.Pointer, kind == reflect.Interface:
		return nonFinite(value.Elem(), path, depth+1, fallback)
	case kind == reflect.Slice, kind == reflect.Array:
		for at := range value.Len() {
			fallback = nonFinite(value.Index(at), path+"."+strconv.Itoa(at), depth+1, fallback)
		}
	case kind == reflect.Map, kind == reflect.Struct:
		for name, part := range namedParts(value) {
			fallback = nonFinite(part, path+"."+name, depth+1, fallback)
		}
	}
	return fallback
}
