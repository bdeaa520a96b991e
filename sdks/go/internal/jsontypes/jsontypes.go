// Package jsontypes says how encoding/json treats a type and the fields of a struct.
package jsontypes

import (
	"encoding"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"reflect"
	"slices"
	"strings"
)

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// WritesJSON reports whether a method of the type writes its JSON.
func WritesJSON(t reflect.Type) bool {
	return implements[jsonv2.MarshalerTo](t) || implements[json.Marshaler](t)
}

// ReadsJSON reports whether a method of the type reads its JSON.
func ReadsJSON(t reflect.Type) bool {
	return implements[jsonv2.UnmarshalerFrom](t) || implements[json.Unmarshaler](t)
}

// WritesText reports whether a method of the type writes it as a string.
func WritesText(t reflect.Type) bool {
	return implements[encoding.TextAppender](t) || implements[encoding.TextMarshaler](t)
}

// ReadsText reports whether a method of the type reads it from a string.
func ReadsText(t reflect.Type) bool { return implements[encoding.TextUnmarshaler](t) }

// Role is the part that a field has in the JSON object of its struct.
type Role int

const (
	// Ignored is a field that is neither written nor read.
	Ignored Role = iota
	// Member is a field that is one member of the object.
	Member
	// Embedded is a struct whose fields count as those of the outer struct.
	Embedded
	// Fallback is a map or a jsontext.Value that has the members for which there is no field.
	Fallback
)

// Field is a field of a struct, with the meaning of its tag.
type Field struct {
	Role Role
	// Name is the name in JSON of a Member, and otherwise the name in Go.
	Name string
	// HasNameInTag gives a Member priority over others of its name and depth.
	HasNameInTag bool
	options      []string
}

// HasOption reports whether the tag has an option such as "omitempty".
func (f Field) HasOption(option string) bool { return slices.Contains(f.options, option) }

// FieldOf reads the tag of a field.
func FieldOf(field reflect.StructField) Field {
	tag, inner := field.Tag.Get("json"), Indirect(field.Type)
	isStruct := inner.Kind() == reflect.Struct
	if tag == "-" || !field.IsExported() && !(field.Anonymous && isStruct) {
		return Field{Name: field.Name}
	}
	parts := strings.Split(tag, ",")
	found := Field{Role: Member, Name: field.Name, options: parts[1:]}
	name := parts[0]
	if strings.ContainsAny(name, "\\'\"`") {
		name = nameWithQuotes(field.Tag)
	}
	switch {
	case name != "":
		found.Name, found.HasNameInTag = name, true
	case isStruct && (field.Anonymous || found.HasOption("embed")):
		found.Role = Embedded
	case found.HasOption("embed") && canBeFallback(inner):
		found.Role = Fallback
	}
	return found
}

// nameWithQuotes asks encoding/json, which reads such a tag otherwise than its manual says. It
// returns "" if the tag gives no name.
func nameWithQuotes(tag reflect.StructTag) string {
	const untagged = "NameThatNoTagHas"
	field := reflect.StructField{Name: untagged, Type: reflect.TypeFor[bool](), Tag: tag}
	probe := reflect.New(reflect.StructOf([]reflect.StructField{field}))
	probe.Elem().Field(0).SetBool(true)
	var members map[string]any
	if text, err := json.Marshal(probe.Interface()); err == nil {
		_ = json.Unmarshal(text, &members)
	}
	for name := range members {
		if name != untagged {
			return name
		}
	}
	return ""
}

func canBeFallback(t reflect.Type) bool {
	if t.Kind() != reflect.Map {
		return t == reflect.TypeFor[jsontext.Value]()
	}
	key := t.Key()
	hasMethods := WritesJSON(key) || ReadsJSON(key) || WritesText(key) || ReadsText(key)
	return key.Kind() == reflect.String && !hasMethods
}

// Indirect returns the type that a field embeds: T for both T and *T.
func Indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer && t.Name() == "" {
		return t.Elem()
	}
	return t
}
