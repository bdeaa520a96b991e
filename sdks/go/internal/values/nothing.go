package values

import (
	"reflect"
	"regexp"

	"handfast/internal/guesses"
)

// The output of another SDK's function that has returned nothing, if a condition asks whether its
// step has run.
var nothingMark = regexp.MustCompile(`^\s*\{\s*"handfast\.nothing"\s*:\s*true\s*\}\s*$`)

// IsMarkedNothing reports whether an output is null for a function, though not for a condition.
func IsMarkedNothing(text []byte) bool { return nothingMark.Match(text) }

// IsNothing reports whether the whole output of the step with this name is null instead of empty.
// A nil map is, like a nil pointer. A nil slice is if a condition compares the output with null.
func IsNothing(output any, name string, conditions []string) bool {
	value := reflect.ValueOf(output)
	if kind := value.Kind(); kind != reflect.Map && kind != reflect.Slice {
		return false
	}
	if !value.IsNil() || writesItself(value.Type()) {
		return false
	}
	if value.Kind() == reflect.Map {
		return true
	}
	return guesses.TestsForNull(conditions, name)
}
