package values

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"reflect"
	"strings"
	"testing"
)

// point is a struct that is written as a list.
type point struct{ x, y int }

func (p point) MarshalJSONTo(out *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(out, [2]int{p.x, p.y})
}

func (p *point) UnmarshalJSONFrom(in *jsontext.Decoder) error {
	var pair [2]int
	err := jsonv2.UnmarshalDecode(in, &pair)
	p.x, p.y = pair[0], pair[1]
	return err
}

type code struct{ text string }

func (c code) AppendText(to []byte) ([]byte, error) { return append(to, c.text...), nil }

func (c *code) UnmarshalText(text []byte) error {
	c.text = string(text)
	return nil
}

type basket struct{ Lines []string }

type untagged struct{ Items int }

type tagged struct {
	List []int `json:"Items"`
}

func expectJSON[T any](t *testing.T, value T, expected string) {
	t.Helper()
	written, err := Write(&value, "input", nil)
	if text, _ := json.Marshal(written.Tree); err != nil || string(text) != expected {
		t.Error(string(text), err)
	}
	if written.Loss != nil {
		t.Error(written.Loss)
	}
	if err := Check(reflect.TypeFor[T](), "input"); err != nil {
		t.Error(err)
	}
}

func TestATypeWithItsOwnMethodsIsWrittenByThem(t *testing.T) {
	expectJSON(t, struct{ At point }{point{1, 2}}, `{"At":[1,2]}`)
	expectJSON(t, map[code][]int{{"a"}: nil, {"b"}: {1}}, `{"a":[],"b":[1]}`)
}

func TestEmbeddedPartsHaveEmptyListsToo(t *testing.T) {
	type order struct {
		Basket basket           `json:",embed"`
		Others map[string][]int `json:",embed"`
	}
	expectJSON(t, order{Others: map[string][]int{"a": nil}}, `{"Lines":[],"a":[]}`)
}

func TestOfTwoFieldsWithOneNameTheTaggedOneIsWritten(t *testing.T) {
	type both struct {
		untagged
		tagged
	}
	expectJSON(t, both{tagged: tagged{[]int{1}}}, `{"Items":[1]}`)
}

func TestAnEmbeddedMapIsCheckedAsAnyOther(t *testing.T) {
	type order struct {
		Others map[string]func() `json:",embed"`
	}
	if err := Check(reflect.TypeFor[order](), "input"); err == nil ||
		!strings.Contains(err.Error(), "is a func") {
		t.Error(err)
	}
}
