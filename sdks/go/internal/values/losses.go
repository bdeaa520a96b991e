package values

import (
	"encoding/json"
	"fmt"
	"reflect"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// It ends the comparison of values that contain themselves in fields that JSON leaves out.
const comparedDepthMax = 64

var libraryModules = sync.OnceValue(func() []*debug.Module {
	if info, ok := debug.ReadBuildInfo(); ok {
		return info.Deps
	}
	return nil
})

// isLibrary reports whether a type belongs to a published module. The hidden fields of such a type,
// as of a protobuf message or a provider's response, are not the application's data.
func isLibrary(t reflect.Type) bool {
	return slices.ContainsFunc(libraryModules(), func(module *debug.Module) bool {
		isPublished := module.Replace == nil && module.Version != "(devel)"
		return isPublished && strings.HasPrefix(t.PkgPath()+"/", module.Path+"/")
	})
}

// comparison finds the first part of a value that would not arrive.
type comparison struct {
	// isExact is set for two readings of one JSON. Otherwise a zero may become a default.
	isExact bool
	// isCleaned is set inside a type whose UnmarshalJSON may change what it reads.
	isCleaned bool
	depth     int
}

func checkArrival(given, arriving reflect.Value, root string) error {
	if path := (comparison{}).difference(given, arriving, root); path != "" {
		return fmt.Errorf("`%s` would arrive as another value: JSON leaves it out, or changes it. "+
			"Clear the field if no function needs it, export it without the tag \"-\", "+
			"or write it as it is read", path)
	}
	return nil
}

// difference returns the path of a part that differs, or "".
func (c comparison) difference(given, got reflect.Value, path string) string {
	if c.depth++; c.depth > comparedDepthMax || (given.IsZero() && (!c.isExact || got.IsZero())) {
		return ""
	}
	t := given.Type()
	if same, isKnown := sameByMethod(given, got); isKnown {
		return pathUnless(same, path)
	}
	if writesItself(t) && isLibrary(t) {
		return ""
	} else if readsItself(t) && !c.isExact {
		c.isCleaned = !writesItself(t)
	}
	switch t.Kind() {
	case reflect.Interface:
		// It arrives as its JSON, unless a reader has chosen its type.
		if given.IsNil() || got.IsNil() || given.Elem().Type() != got.Elem().Type() {
			return pathUnless(t.NumMethod() == 0, path)
		}
		return c.difference(given.Elem(), got.Elem(), path)
	case reflect.Pointer:
		if given.IsNil() || got.IsNil() {
			return pathUnless(!given.IsNil() && given.Elem().IsZero(), path)
		}
		return c.difference(given.Elem(), got.Elem(), path)
	case reflect.Struct:
		return c.inFields(given, got, path)
	case reflect.Slice, reflect.Array, reflect.Map:
		return c.inItems(given, got, path)
	case reflect.Func, reflect.Chan:
		return ""
	}
	return pathUnless(given.Equal(got) || (c.isCleaned && !got.IsZero()), path)
}

func pathUnless(isSame bool, path string) string {
	if isSame {
		return ""
	}
	return path
}

func (c comparison) inFields(given, got reflect.Value, path string) string {
	for field := range given.Type().Fields() {
		name, isWritten := nameOf(field)
		// encoding/xml puts the name of the element into XMLName.
		if !isWritten && (isLibrary(given.Type()) || field.Name == "XMLName") {
			continue
		}
		inner, at := strings.TrimSuffix(path+"."+name, "."), field.Index[0]
		if found := c.difference(given.Field(at), got.Field(at), inner); found != "" {
			return found
		}
	}
	return ""
}

func (c comparison) inItems(given, got reflect.Value, path string) string {
	if given.Len() != got.Len() {
		return pathUnless(!c.isExact && (given.Len() == 0 || (c.isCleaned && got.Len() > 0)), path)
	}
	if given.Kind() != reflect.Map {
		for at := range given.Len() {
			inner := path + "." + strconv.Itoa(at)
			if found := c.difference(given.Index(at), got.Index(at), inner); found != "" {
				return found
			}
		}
		return ""
	}
	arrived := namedParts(got)
	for name, item := range namedParts(given) {
		if other, ok := arrived[name]; !ok && !c.isCleaned {
			return path
		} else if ok {
			if found := c.difference(item, other, path+"."+name); found != "" {
				return found
			}
		}
	}
	return ""
}

// sameByMethod compares types that can hold one value in several ways, such as times and decimals.
func sameByMethod(given, got reflect.Value) (same, isKnown bool) {
	t := given.Type()
	if t == reflect.TypeFor[time.Time]() && !given.CanInterface() {
		// Its methods are out of reach, and a monotonic reading makes its fields differ.
		return given.IsZero() == got.IsZero(), true
	}
	if !given.CanInterface() || !writesItself(t) || t.Kind() == reflect.Pointer {
		return false, false
	}
	if t == reflect.TypeFor[json.RawMessage]() {
		return true, true
	}
	one, other := reflect.New(t), reflect.New(t)
	one.Elem().Set(given)
	other.Elem().Set(got)
	for name, equal := range map[string]any{"Equal": true, "Cmp": 0} {
		method := one.MethodByName(name)
		if !method.IsValid() || method.Type().NumIn() != 1 || method.Type().NumOut() != 1 {
			continue
		}
		for _, argument := range []reflect.Value{other, other.Elem()} {
			if argument.Type() == method.Type().In(0) {
				return method.Call([]reflect.Value{argument})[0].Interface() == equal, true
			}
		}
	}
	return false, false
}
