package schema

import (
	"encoding/json"
	"encoding/json/jsontext"
	"maps"
	"reflect"
	"slices"
	"testing"
)

type point struct{ X, Y int }

func (point) MarshalJSONTo(out *jsontext.Encoder) error { return out.WriteValue([]byte("[1,2]")) }

type lenient struct{ X int }

func (*lenient) UnmarshalJSONFrom(in *jsontext.Decoder) error { return in.SkipValue() }

type code struct{ Number int }

func (code) AppendText(to []byte) ([]byte, error) { return append(to, "c"...), nil }

type address struct{ City string }

func TestTheSchemaKnowsEachMethodThatEncodingJSONCalls(t *testing.T) {
	for typ, expected := range map[reflect.Type]string{
		reflect.TypeFor[point]():   `{}`,
		reflect.TypeFor[lenient](): `{}`,
		reflect.TypeFor[code]():    `{"type":"string"}`,
	} {
		if found, _ := json.Marshal(Of(typ)); string(found) != expected {
			t.Error(typ, string(found))
		}
	}
}

func TestTheSchemaHasTheNamesThatEncodingJSONWrites(t *testing.T) {
	// The types are made here, because the linters refuse some of these tags in a declaration.
	for _, tag := range []string{
		",embed", ",embed,omitzero", "home,embed", "-,", "'-'", "'a,b'", `a"b`, "a b", "é",
	} {
		for _, inner := range []any{address{}, map[string]int{}, jsontext.Value("{}"), 7} {
			quoted, _ := json.Marshal(tag)
			typ := reflect.StructOf([]reflect.StructField{{
				Name: "Part", Type: reflect.TypeOf(inner),
				Tag: reflect.StructTag("json:" + string(quoted)),
			}})
			value := reflect.New(typ)
			value.Elem().Field(0).Set(reflect.ValueOf(inner))
			text, err := json.Marshal(value.Interface())
			var written map[string]any
			if err != nil || json.Unmarshal(text, &written) != nil {
				t.Fatal(typ, err)
			}
			properties := slices.Sorted(maps.Keys(Of(typ)["properties"].(object)))
			if !slices.Equal(properties, slices.Sorted(maps.Keys(written))) {
				t.Errorf("%s has the properties %q, and is written as %s", typ, properties, text)
			}
		}
	}
}
