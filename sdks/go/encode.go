package handfast

import (
	"bytes"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"

	"handfast/internal/jsontypes"
	"handfast/internal/wire"
)

// object is a JSON object that is ready to be sent.
type object = map[string]any

var errNoTemplate = errors.New("the node reads no template here: give a plain value")

const onlyInWorkers = "the functions of a saga without a Resource, which run in a Worker: remove it"

// onlyFor says, by the option of its tag, where a field can be used. A saga takes such a field out
// of its branch before the encoder sees it.
var onlyFor = map[string]string{
	"worker":      onlyInWorkers + ", or limit the node's call with Retry.Call",
	"concurrency": onlyInWorkers,
	"saga":        "the steps of a Saga: remove it, or declare a saga",
}

// encoder writes the types that have `api` tags. The option `templates` of a tag marks a field in
// which the node reads templates, and `definition` one in which it does so only for a saga.
type encoder struct {
	isDefinition bool
	// In an append outside a transaction, the node reads no templates.
	isPlainAppend bool
	// Whether statements are those of a call, and not of a branch that prepares.
	isInCall bool
	// In a row of the outbox table, nothing is a template.
	isOutboxRow bool
}

// encode returns a copy, so the application may change its values afterwards.
func (e encoder) encode(request any) (object, error) {
	fields, err := e.fields(reflect.ValueOf(request))
	if err != nil {
		return nil, mistake("%w", err)
	}
	return fields, nil
}

func (e encoder) fields(value reflect.Value) (object, error) {
	fields := object{}
	for at := range value.NumField() {
		if value.Field(at).IsZero() {
			continue
		}
		// Empty labels and no labels must give the same request.
		if labels, ok := reflect.TypeAssert[*Labels](value.Field(at)); ok && labels.isEmpty() {
			continue
		}
		name, option, _ := strings.Cut(value.Type().Field(at).Tag.Get("api"), ",")
		if place, ok := onlyFor[option]; ok {
			return nil, fmt.Errorf("%s is only for %s", value.Type().Field(at).Name, place)
		} else if name == "-" {
			continue
		}
		hasTemplates := option == "templates" || (option == "definition" && e.isDefinition)
		var err error
		if fields[name], err = e.value(value.Field(at), hasTemplates); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return fields, nil
}

func (e encoder) value(value reflect.Value, hasTemplates bool) (any, error) {
	if value.Kind() == reflect.Interface {
		if run, ok := value.Interface().(startBody); ok {
			return e.start(run)
		}
		return e.tree(value.Interface(), hasTemplates)
	}
	switch typed := value.Interface().(type) {
	case object:
		return e.tree(typed, hasTemplates)
	case time.Duration:
		if typed < 0 {
			return nil, errors.New("a duration cannot be negative")
		}
		return milliseconds(typed), nil
	case Template:
		if e.isOutboxRow {
			return typed.plainText()
		}
		return typed.source(), nil
	case map[string]Template:
		if e.isOutboxRow {
			return plainTexts(typed)
		}
		return exactTree(typed, true)
	case *Labels:
		return exactTree(typed, false)
	case Statement:
		return e.statement(typed)
	case Call:
		e.isInCall = true
		fields, err := e.fields(value)
		return shortForm(fields, wire.FieldCallObjectCall), err
	case Require:
		fields, err := e.fields(value)
		return shortForm(fields, "that"), err
	}
	switch value.Kind() {
	case reflect.Struct:
		return e.fields(value)
	case reflect.Slice:
		items := make([]any, value.Len())
		for at := range items {
			var err error
			if items[at], err = e.value(value.Index(at), hasTemplates); err != nil {
				return nil, fmt.Errorf("%d: %w", at, err)
			}
		}
		return items, nil
	}
	return value.Interface(), nil
}

func (e encoder) tree(value any, hasTemplates bool) (any, error) {
	if e.isPlainAppend {
		return marshalPlain(value)
	}
	if e.isOutboxRow {
		if err := checkText(value); err != nil {
			return nil, err
		}
	}
	return exactTree(value, hasTemplates && !e.isOutboxRow)
}

// shortForm returns the one field that the API also takes without its object.
func shortForm(fields object, name string) any {
	if only, ok := fields[name]; ok && len(fields) == 1 {
		return only
	}
	return fields
}

// milliseconds rounds up, because 0 would mean the default.
func milliseconds(duration time.Duration) int64 {
	if duration%time.Millisecond > 0 {
		return duration.Milliseconds() + 1
	}
	return duration.Milliseconds()
}

func (e encoder) statement(statement Statement) (any, error) {
	args, options := make([]any, len(statement.Args)), object{}
	for at, arg := range statement.Args {
		var err error
		if args[at], err = e.argument(arg); err != nil {
			return nil, fmt.Errorf("argument %d: %w", at+1, err)
		}
	}
	if statement.Rows != nil {
		options["rows"] = *statement.Rows
	}
	if statement.Returns {
		options["returns"] = true
	}
	switch {
	case len(options) > 0:
		return []any{statement.Text, args, options}, nil
	case len(args) > 0:
		return []any{statement.Text, args}, nil
	}
	return []any{statement.Text}, nil
}

func (e encoder) argument(arg any) (any, error) {
	if template, ok := arg.(Template); ok {
		expression, isWhole := wholeExpression(string(template))
		if !isWhole {
			return nil, errors.New("a template must be one whole value, such as {{pay.id}}")
		}
		return object{"output": expression}, nil
	}
	value, err := plainArgument(arg)
	if text, ok := value.(string); ok {
		if e.isDefinition {
			return escapeBraces(text), nil
		}
		// The node refuses a parameter of a step that looks like a template.
		if _, isWhole := wholeExpression(text); isWhole && e.isInCall {
			return object{"text": text}, nil
		}
	}
	return value, err
}

func plainArgument(arg any) (any, error) {
	value := reflect.ValueOf(arg)
	isNil := value.Kind() == reflect.Pointer && value.IsNil()
	if valuer, ok := arg.(driver.Valuer); ok && !isNil {
		var err error
		if arg, err = valuer.Value(); err != nil {
			return nil, err
		}
		value = reflect.ValueOf(arg)
	}
	if value.Kind() == reflect.Slice && !jsontypes.WritesJSON(value.Type()) {
		if value.Type().Elem().Kind() == reflect.Uint8 {
			return nil, errors.New("it is binary: send it as hex, and decode it in the SQL")
		}
		items := make([]any, value.Len())
		for at := range items {
			var err error
			if items[at], err = plainArgument(value.Index(at).Interface()); err != nil {
				return nil, err
			}
		}
		return items, nil
	}
	tree, err := treeOf(arg)
	if err != nil {
		return nil, err
	}
	switch typed := tree.(type) {
	case object, []any:
		// The node would read {"output": …} as a template.
		return nil, errors.New("it is a JSON object or array: send its text")
	case json.Number:
		if isLongNumber(typed) {
			return string(typed), nil
		}
	}
	return rewrite(tree, false)
}

// plainJSON encodes a value that the node keeps as it is, with all digits.
func plainJSON(value any) (json.RawMessage, error) {
	text, err := marshalPlain(value)
	if err != nil {
		return nil, mistake("%w", err)
	}
	return text, nil
}

func marshalPlain(value any) (json.RawMessage, error) {
	text, err := json.Marshal(value)
	if err == nil && bytes.Contains(text, []byte(templateMark)) {
		return nil, errNoTemplate
	}
	return text, err
}

func treeOf(value any) (tree any, err error) {
	text, err := json.Marshal(value)
	if err == nil {
		err = wire.Decode(text, &tree)
	}
	return tree, err
}

// exactTree returns the JSON that the node reads as exactly this value.
func exactTree(value any, hasTemplates bool) (any, error) {
	tree, err := treeOf(value)
	if err != nil {
		return nil, err
	}
	return rewrite(tree, hasTemplates)
}

func rewrite(tree any, hasTemplates bool) (_ any, err error) {
	switch typed := tree.(type) {
	case string:
		source, isTemplate := strings.CutPrefix(typed, templateMark)
		switch {
		case strings.Contains(source, templateMark), isTemplate && !hasTemplates:
			return nil, errNoTemplate
		case hasTemplates && !isTemplate:
			return escapeBraces(typed), nil
		}
		return source, nil
	case []any:
		for at, item := range typed {
			if typed[at], err = rewrite(item, hasTemplates); err != nil {
				return nil, fmt.Errorf("%d: %w", at, err)
			}
		}
	case object:
		for key, item := range typed {
			if typed[key], err = rewrite(item, hasTemplates); err != nil {
				return nil, fmt.Errorf("%s: %w", key, err)
			}
		}
	}
	return tree, nil
}

// hasLongNumber reports whether isLongNumber holds for any number in a JSON text.
func hasLongNumber(text []byte) bool {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	for {
		token, err := decoder.Token()
		if err != nil {
			return false
		}
		if number, ok := token.(json.Number); ok && isLongNumber(number) {
			return true
		}
	}
}

// isLongNumber reports whether a number is neither a 64-bit integer nor a floating-point number.
func isLongNumber(number json.Number) bool {
	if _, err := number.Int64(); err == nil {
		return false
	}
	if _, err := strconv.ParseUint(string(number), 10, 64); err == nil {
		return false
	}
	float, err := number.Float64()
	if err != nil {
		return true
	}
	exact, ok := new(big.Rat).SetString(string(number))
	kept, _ := new(big.Rat).SetString(strconv.FormatFloat(float, 'g', -1, 64))
	return !ok || exact.Cmp(kept) != 0
}
