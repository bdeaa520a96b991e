package main

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"

	"handfast"
)

// branchOf fills the SDK's type from a branch of the API, so that the SDK has to write it again.
func branchOf(fields object, isLiteral bool) (branch handfast.Branch) {
	fill(reflect.ValueOf(&branch).Elem(), fields, isLiteral)
	return branch
}

func (c *command) branches() (all []handfast.Branch) {
	for _, fields := range c.Branches {
		all = append(all, branchOf(fields, c.isLiteral()))
	}
	return all
}

// isLiteral says which strings the program marks as templates. The SDK has no such option, because
// only a Template is one.
func (c *command) isLiteral() bool { return c.Literal == nil || *c.Literal }

func fill(target reflect.Value, value any, isLiteral bool) {
	text, isText := value.(string)
	switch typed := target.Addr().Interface().(type) {
	case *time.Duration:
		if !isText {
			text = fmt.Sprint(value, "ms")
		}
		var err error
		*typed, err = time.ParseDuration(text)
		must(err)
	case *handfast.Statement:
		*typed = statementOf(value.([]any), isLiteral)
	case *any:
		*typed = withTemplates(value, isLiteral)
	default:
		switch target.Kind() {
		case reflect.Struct:
			fillStruct(target, value, isLiteral)
		case reflect.Slice:
			items := value.([]any)
			target.Set(reflect.MakeSlice(target.Type(), len(items), len(items)))
			for at, item := range items {
				fill(target.Index(at), item, isLiteral)
			}
		default:
			encoded, _ := json.Marshal(value)
			must(decode(encoded, typed))
		}
	}
}

func fillStruct(target reflect.Value, value any, isLiteral bool) {
	fields, ok := value.(object)
	if !ok {
		// The short form of a call or a `require`.
		fill(target.Field(0), value, isLiteral)
		return
	}
	places := map[string]reflect.Value{}
	for field, place := range target.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("api"), ",")
		places[strings.TrimSuffix(name, "_ms")] = place
	}
	// The SDK sends these outside of the branch, so their tags have no names.
	places["on_exhausted"] = target.FieldByName("OnExhausted")
	places["concurrency"] = target.FieldByName("Concurrency")
	places["limit"] = target.FieldByName("Limit")
	for name, inner := range fields {
		fill(places[strings.TrimSuffix(name, "_ms")], inner, isLiteral)
	}
}

func statementOf(parts []any, isLiteral bool) handfast.Statement {
	statement := handfast.Statement{Text: parts[0].(string)}
	if len(parts) > 1 {
		statement.Args = withTemplates(parts[1], isLiteral).([]any)
	}
	if len(parts) > 2 {
		options, _ := json.Marshal(parts[2])
		must(decode(options, &statement))
	}
	return statement
}

// withTemplates marks the strings that the API would read as templates.
func withTemplates(value any, isLiteral bool) any {
	switch typed := value.(type) {
	case string:
		if !isLiteral && strings.Contains(typed, "{{") {
			return handfast.Template(typed)
		}
	case []any:
		for at, item := range typed {
			typed[at] = withTemplates(item, isLiteral)
		}
	case object:
		for key, item := range typed {
			typed[key] = withTemplates(item, isLiteral)
		}
	}
	return value
}
