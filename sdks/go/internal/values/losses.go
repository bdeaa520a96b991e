package values

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"handfast/internal/guesses"
	"handfast/internal/jsontypes"
)

// It ends the comparison of values that contain themselves in fields that JSON leaves out.
const comparedDepthMax = 64

// comparison finds the parts of a value that would not arrive.
type comparison struct {
	// isExact is set for two readings of one JSON. Otherwise a zero may become a default.
	isExact bool
	// isCleaned is set inside a type whose UnmarshalJSON may change what it reads.
	isCleaned bool
	depth     int
}

func checkArrival(given, arriving reflect.Value, root string) error {
	if paths := (comparison{}).differences(given, arriving, root); paths != nil {
		return fmt.Errorf("`%s` would arrive as another value: JSON leaves it out, or changes it. "+
			"Clear the field if no function needs it, export it without the tag \"-\", "+
			"or write it as it is read", strings.Join(paths, "`, `"))
	}
	return nil
}

// differences returns the paths of the parts that differ, or nil.
func (c comparison) differences(given, got reflect.Value, path string) []string {
	if c.depth++; c.depth > comparedDepthMax || (given.IsZero() && (!c.isExact || got.IsZero())) {
		return nil
	}
	t := given.Type()
	if same, isKnown := sameByMethod(given, got); isKnown {
		return pathUnless(same, path)
	}
	if writesItself(t) && guesses.IsLibrary(t) {
		return nil
	} else if readsItself(t) && !c.isExact {
		c.isCleaned = !writesItself(t)
	}
	switch t.Kind() {
	case reflect.Interface:
		// It arrives as its JSON, unless a reader has chosen its type.
		if given.IsNil() || got.IsNil() || given.Elem().Type() != got.Elem().Type() {
			return pathUnless(t.NumMethod() == 0, path)
		}
		return c.differences(given.Elem(), got.Elem(), path)
	case reflect.Pointer:
		if given.IsNil() || got.IsNil() {
			return pathUnless(!given.IsNil() && given.Elem().IsZero(), path)
		}
		return c.differences(given.Elem(), got.Elem(), path)
	case reflect.Struct:
		return c.inFields(given, got, path)
	case reflect.Slice, reflect.Array, reflect.Map:
		return c.inItems(given, got, path)
	case reflect.Func, reflect.Chan:
		return nil
	}
	return pathUnless(given.Equal(got) || (c.isCleaned && !got.IsZero()), path)
}

func pathUnless(isSame bool, path string) []string {
	if isSame {
		return nil
	}
	return []string{path}
}

func (c comparison) inFields(given, got reflect.Value, path string) (paths []string) {
	for field := range given.Type().Fields() {
		tag := jsontypes.FieldOf(field)
		if tag.Role == jsontypes.Ignored && guesses.MayBeLeftOut(given.Type(), field) {
			continue
		}
		inner, at := path+"."+tag.Name, field.Index[0]
		if tag.Role == jsontypes.Embedded || tag.Role == jsontypes.Fallback {
			inner = path
		}
		paths = append(paths, c.differences(given.Field(at), got.Field(at), inner)...)
	}
	return paths
}

// inItems stops at the first item that differs, because the others tend to repeat it.
func (c comparison) inItems(given, got reflect.Value, path string) []string {
	if given.Len() != got.Len() {
		return pathUnless(!c.isExact && (given.Len() == 0 || (c.isCleaned && got.Len() > 0)), path)
	}
	if given.Kind() != reflect.Map {
		for at := range given.Len() {
			inner := path + "." + strconv.Itoa(at)
			if found := c.differences(given.Index(at), got.Index(at), inner); found != nil {
				return found
			}
		}
		return nil
	}
	arrived := namedParts(got)
	for name, item := range namedParts(given) {
		if other, ok := arrived[name]; !ok && !c.isCleaned {
			return []string{path}
		} else if ok {
			if found := c.differences(item, other, path+"."+name); found != nil {
				return found
			}
		}
	}
	return nil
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
