package values

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"time"

	"handfast/internal/wire"
)

const (
	year = 366 * 24 * time.Hour
	// After so many years, weekdays and leap days repeat.
	calendarYears = 28
)

// CheckFixed returns an error if another function could read the text as another value, because
// the type's UnmarshalJSON makes a part of it.
func CheckFixed[T any](text []byte, value *T, root string) error {
	if value == nil || !hasReader(reflect.TypeFor[T]()) {
		return nil
	}
	var tree any
	if err := wire.Decode(text, &tree); err != nil {
		return err
	}
	return checkFixed(tree, value, root)
}

func checkFixed[T any](tree any, value *T, root string) error {
	if !hasReader(reflect.TypeFor[T]()) {
		return nil
	}
	again, err := read[T](tree)
	if err != nil {
		return err
	}
	one, other := reflect.ValueOf(value).Elem(), reflect.ValueOf(again).Elem()
	path := comparison{isExact: true}.difference(one, other, root)
	if _, made := withDefaults(tree, value, root); len(made) > 0 {
		path = slices.Min(made)
	}
	if path == "" {
		return nil
	}
	return fmt.Errorf("`%s` is made by a function, so each step and undo would get another value: "+
		"send it, or start the run with the saga in code, which makes it once", path)
}

// withDefaults adds the defaults that may differ in another reading, and returns their paths.
func withDefaults[T any](tree any, value *T, root string) (_ any, made []string) {
	again, err := read[T](tree)
	if err != nil {
		return tree, nil
	}
	first, second := treeOf(value), treeOf(again)
	whole := completed(tree, first, second, nil, root, &made)
	if len(made) == 0 {
		return whole, nil
	}
	if later, err := read[T](yearsLater(tree)); err == nil {
		made = nil
		whole = completed(tree, first, second, treeOf(later), root, &made)
	}
	return whole, made
}

// yearsLater moves the times in a tree far from the present.
func yearsLater(tree any) any {
	switch typed := tree.(type) {
	case object:
		moved := object{}
		for name, item := range typed {
			moved[name] = yearsLater(item)
		}
		return moved
	case []any:
		moved := make([]any, len(typed))
		for at, item := range typed {
			moved[at] = yearsLater(item)
		}
		return moved
	case string:
		if day, err := dayOf(typed); err == nil {
			return fmt.Sprintf("%04d%s", day.Year()+calendarYears, typed[len("2006"):])
		}
	case json.Number:
		if number, _ := typed.Float64(); hasTimeNearNow(typed) {
			return json.Number(strconv.FormatFloat(2*number, 'f', 0, 64))
		}
	}
	return tree
}

func dayOf(text string) (time.Time, error) {
	return time.Parse(time.DateOnly, text[:min(len(text), len(time.DateOnly))])
}

// treeOf returns nil for a type that can only be read.
func treeOf(value any) (tree any) {
	if text, err := json.Marshal(value); err == nil {
		_ = wire.Decode(text, &tree)
	}
	return tree
}

// completed compares two readings of given. Later is nil, or a reading of yearsLater(given): a
// default that has moved with the given times does not come from the clock.
func completed(given, first, second, later any, path string, made *[]string) any {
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
	isClock := isUnset(given) && hasTimeNearNow(first) && (later == nil || hasTimeNearNow(later))
	if isClock || !reflect.DeepEqual(first, second) {
		*made = append(*made, path)
		return first
	}
	return given
}

func isUnset(tree any) bool {
	return tree == nil || tree == "" || tree == json.Number("0") || tree == "0001-01-01T00:00:00Z"
}

// hasTimeNearNow finds a default from the clock, two readings of which can be equal.
func hasTimeNearNow(tree any) bool {
	switch typed := tree.(type) {
	case string:
		day, err := dayOf(typed)
		return err == nil && time.Since(day).Abs() < year
	case json.Number:
		number, _ := typed.Float64()
		return slices.ContainsFunc([]float64{1, 1e3, 1e6, 1e9}, func(perSecond float64) bool {
			return math.Abs(number/perSecond-float64(time.Now().Unix())) < year.Seconds()
		})
	case object:
		return slices.ContainsFunc(slices.Collect(maps.Values(typed)), hasTimeNearNow)
	}
	return false
}

// AsIn returns the tree for a repeated start of the run that has the input stored: with that run's
// defaults, and with its nulls for nil slices.
func (w Written) AsIn(stored any, root string) any {
	return w.adopted(w.Tree, w.plain, stored, root)
}

func (w Written) adopted(sent, plain, stored any, path string) any {
	if slices.Contains(w.made, path) || reflect.DeepEqual(plain, stored) {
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
