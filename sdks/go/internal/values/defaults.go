package values

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"

	"handfast/internal/guesses"
	"handfast/internal/wire"
)

// defaultPaths has the paths of the defaults that a type's UnmarshalJSON has made.
type defaultPaths struct {
	// These differ between two readings.
	differing []string
	// These are equal in two readings, but may come from the clock.
	nearNow []string
}

func (d defaultPaths) all() []string { return slices.Concat(d.differing, d.nearNow) }

// CheckFixed returns an error if a second reading of the text gives another value, because the
// type's UnmarshalJSON makes a part of it. NearNow has the paths of the defaults that may come from
// the clock, which deserve only a warning.
func CheckFixed[T any](text []byte, value *T, root string) (nearNow []string, _ error) {
	if value == nil || !hasReader(reflect.TypeFor[T]()) {
		return nil, nil
	}
	var tree any
	if err := wire.Decode(text, &tree); err != nil {
		return nil, err
	}
	return checkFixed(tree, value, root)
}

func checkFixed[T any](tree any, value *T, root string) (nearNow []string, _ error) {
	if !hasReader(reflect.TypeFor[T]()) {
		return nil, nil
	}
	again, err := read[T](tree)
	if err != nil {
		return nil, err
	}
	_, made := withDefaults(tree, value, root)
	paths := made.differing
	if len(paths) == 0 {
		// The readings may still differ in a field that JSON leaves out.
		first := reflect.ValueOf(value).Elem()
		paths = comparison{isExact: true}.differences(first, reflect.ValueOf(again).Elem(), root)
	}
	if len(paths) == 0 {
		return made.nearNow, nil
	}
	const format = "`%s` is made by a function, so each step and undo would get another value: " +
		"send it, or start the run with the saga in code, which makes it once"
	return nil, fmt.Errorf(format, slices.Min(paths))
}

// withDefaults adds the defaults that may differ in another reading, and returns their paths.
func withDefaults[T any](tree any, value *T, root string) (_ any, made defaultPaths) {
	again, err := read[T](tree)
	if err != nil {
		return tree, made
	}
	first, second := treeOf(value), treeOf(again)
	whole := completed(tree, first, second, nil, root, &made)
	if len(made.nearNow) == 0 {
		return whole, made
	}
	if later, err := read[T](guesses.YearsLater(tree)); err == nil {
		made = defaultPaths{}
		whole = completed(tree, first, second, treeOf(later), root, &made)
	}
	return whole, made
}

// treeOf returns nil for a type that can only be read.
func treeOf(value any) (tree any) {
	if text, err := json.Marshal(value); err == nil {
		_ = wire.Decode(text, &tree)
	}
	return tree
}

// completed compares two readings of given. Later is nil, or a reading of YearsLater(given): a
// default that has moved with the given times does not come from the clock.
func completed(given, first, second, later any, path string, made *defaultPaths) any {
	fields, isObject := given.(object)
	items, _ := given.([]any)
	laterFields, _ := later.(object)
	laterItems, _ := later.([]any)
	switch typed := first.(type) {
	case object:
		if others, ok := second.(object); ok && isObject {
			result := maps.Clone(fields)
			for name, item := range typed {
				inner := path + "." + name
				part := completed(fields[name], item, others[name], laterFields[name], inner, made)
				if part != nil {
					result[name] = part
				}
			}
			return result
		}
	case []any:
		if others, _ := second.([]any); len(items) == len(typed) && len(others) == len(typed) {
			if len(items) == 0 {
				return given
			}
			result := make([]any, len(items))
			for at, item := range typed {
				var laterItem any
				if at < len(laterItems) {
					laterItem = laterItems[at]
				}
				inner := path + "." + strconv.Itoa(at)
				result[at] = completed(items[at], item, others[at], laterItem, inner, made)
			}
			return result
		}
	}
	if !reflect.DeepEqual(first, second) {
		made.differing = append(made.differing, path)
		return first
	}
	followsInput := later != nil && !guesses.HasTimeNearNow(later)
	if isUnset(given) && guesses.HasTimeNearNow(first) && !followsInput {
		made.nearNow = append(made.nearNow, path)
		return first
	}
	return given
}

func isUnset(tree any) bool {
	return tree == nil || tree == "" || tree == json.Number("0") || tree == "0001-01-01T00:00:00Z"
}

// AsIn returns the tree for a repeated start of the run that has the input stored: with that run's
// defaults, and with its nulls for nil slices.
func (w Written) AsIn(stored any, root string) any {
	return w.adopted(w.Tree, w.plain, stored, root)
}

func (w Written) adopted(sent, plain, stored any, path string) any {
	if slices.Contains(w.made.all(), path) || reflect.DeepEqual(plain, stored) {
		return stored
	}
	switch typed := sent.(type) {
	case object:
		plainFields, _ := plain.(object)
		storedFields, _ := stored.(object)
		result := object{}
		for name, item := range typed {
			part := w.adopted(item, plainFields[name], storedFields[name], path+"."+name)
			if _, isStored := storedFields[name]; isStored || part != nil {
				result[name] = part
			}
		}
		return result
	case []any:
		plainItems, _ := plain.([]any)
		storedItems, _ := stored.([]any)
		if len(plainItems) != len(typed) || len(storedItems) != len(typed) {
			return sent
		}
		result := make([]any, len(typed))
		for at, item := range typed {
			result[at] = w.adopted(item, plainItems[at], storedItems[at], path+"."+strconv.Itoa(at))
		}
		return result
	}
	return sent
}
