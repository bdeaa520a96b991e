// Package guesses infers a program's intent from its types, its conditions and the clock. Stored
// sagas rely on the results, so it gets no new case: a new guess may only warn, because nobody can
// predict a result that depends on one.
package guesses

import (
	"reflect"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
)

var libraryModules = sync.OnceValue(func() []*debug.Module {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Deps
	}
	return nil
})

// IsLibrary reports whether a type belongs to a published module. The hidden fields of such a type,
// as of a protobuf message or a provider's response, are not the application's data.
func IsLibrary(t reflect.Type) bool {
	return slices.ContainsFunc(libraryModules(), func(module *debug.Module) bool {
		isPublished := module.Replace == nil && module.Version != "(devel)"
		return isPublished && strings.HasPrefix(t.PkgPath()+"/", module.Path+"/")
	})
}

// MayBeLeftOut reports whether a field that JSON leaves out is taken for none of the application's
// data. encoding/xml puts the name of the element into XMLName.
func MayBeLeftOut(owner reflect.Type, field reflect.StructField) bool {
	return IsLibrary(owner) || field.Name == "XMLName"
}

// TestsForNull reports whether a condition compares the whole output of the step with null.
// A nil slice from that step is then null instead of empty.
func TestsForNull(conditions []string, name string) bool {
	quoted := regexp.QuoteMeta(name)
	whole := `(?:(?:outputs\.)?` + quoted + `|outputs\[["']` + quoted + `["']\])`
	nullTest := `(?:^|[^\w.])` + whole + `\s*[!=]=\s*null|null\s*[!=]=\s*` + whole + `(?:$|[^\w.[])`
	return slices.ContainsFunc(conditions, regexp.MustCompile(nullTest).MatchString)
}

// NamesList reports whether an expression of for_each needs the list at this path, which is then
// written also if it is empty and has omitempty.
func NamesList(expressions []string, path string) bool {
	return slices.ContainsFunc(expressions, func(expression string) bool {
		return strings.Contains(expression, path) && !strings.Contains(expression, "has("+path)
	})
}
