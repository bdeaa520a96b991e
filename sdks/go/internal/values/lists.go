package values

import (
	"reflect"
	"regexp"
	"slices"

	"handfast/internal/guesses"
	"handfast/internal/jsontypes"
)

// OmittedLists returns the paths of the slices in a struct that JSON leaves out if they are empty,
// although an expression of for_each needs them.
func OmittedLists(t reflect.Type, path string, lists []string) (paths []string) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if writesItself(t) {
		return nil
	}
	for name, field := range layoutOf(t).members {
		inner := path + "." + name
		if field.Type.Kind() == reflect.Slice {
			if isOmittedIfEmpty(field) && guesses.NamesList(wholePaths(lists, inner), inner) {
				paths = append(paths, inner)
			}
		} else if len(wholePaths(lists, inner)) > 0 {
			paths = append(paths, OmittedLists(field.Type, inner, lists)...)
		}
	}
	slices.Sort(paths)
	return paths
}

// wholePaths returns the expressions that have the path, and not only a longer name around it.
func wholePaths(expressions []string, path string) []string {
	whole := regexp.MustCompile(`(?:^|[^\w.])` + regexp.QuoteMeta(path) + `(?:$|\W)`)
	lacksPath := func(expression string) bool { return !whole.MatchString(expression) }
	return slices.DeleteFunc(slices.Clone(expressions), lacksPath)
}

func isOmittedIfEmpty(field reflect.StructField) bool {
	tag := jsontypes.FieldOf(field)
	return tag.HasOption("omitempty") || tag.HasOption("omitzero")
}
