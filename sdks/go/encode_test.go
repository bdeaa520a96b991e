package handfast

import (
	"database/sql"
	"encoding/json"
	"math"
	"math/big"
	"testing"
	"time"
)

func TestBranchesAreWrittenAsTheAPIReadsThem(t *testing.T) {
	huge := new(big.Int).Lsh(big.NewInt(1), 64)
	args := func(args ...any) []Statement { return []Statement{{Text: "x", Args: args}} }
	for _, one := range []struct {
		branch       Branch
		isDefinition bool
		// It is empty if the branch must be refused.
		expected string
	}{
		{Branch{After: []string{}, Delay: time.Microsecond}, false, `{"after":[],"delay_ms":1}`},
		{Branch{Kind: Deliver}, false, `{"kind":"deliver"}`},
		{Branch{Delay: -time.Second}, false, ""},
		{Branch{Keys: []any{uint64(math.MaxUint64)}}, false, `{"keys":[18446744073709551615]}`},
		{Branch{Do: Call{Body: false}}, false, `{"do":{"body":false}}`},
		{Branch{Do: Call{Body: []any{huge}}}, false, `{"do":{"body":[18446744073709551616]}}`},
		{Branch{Do: Call{Body: json.Number("99999999999999.99")}}, false,
			`{"do":{"body":99999999999999.99}}`},
		{Branch{Do: Call{Body: json.Number("1.10")}}, false, `{"do":{"body":1.10}}`},
		{Branch{SQL: args([]any{huge})}, false, `{"sql":[["x",[["18446744073709551616"]]]]}`},
		{Branch{SQL: args(sql.NullInt64{})}, false, `{"sql":[["x",[null]]]}`},
		{Branch{SQL: args((*sql.NullBool)(nil))}, false, `{"sql":[["x",[null]]]}`},
		{Branch{SQL: args([]byte("a"))}, false, ""},
		{Branch{SQL: args(map[string]string{"output": "pay"})}, false, ""},
		{Branch{SQL: args(Template("{{ a.b }}"))}, false, `{"sql":[["x",[{"output":"a.b"}]]]}`},
		{Branch{SQL: args(Template("a{{b}}"))}, false, ""},
		{Branch{SQL: args("{{a}}")}, false, `{"sql":[["x",["{{a}}"]]]}`},
		{Branch{SQL: args("{{a}}")}, true, `{"sql":[["x",["{{'{{'}}a}}"]]]}`},
		{Branch{Do: Call{SQL: args("{{a}}")}}, false, `{"do":{"sql":[["x",[{"text":"{{a}}"}]]]}}`},
		{Branch{SQL: []Statement{{Rows: new(0)}}}, false, `{"sql":[["",[],{"rows":0}]]}`},
		{Branch{OrderKey: "{{a}}"}, false, `{"order_key":"{{a}}"}`},
		{Branch{OrderKey: Template("{{gid}}")}, false, ""},
		{Branch{OrderKey: Template("{{gid}}")}, true, `{"order_key":"{{gid}}"}`},
	} {
		fields, err := encoder{isDefinition: one.isDefinition}.encode(one.branch)
		text, _ := json.Marshal(fields)
		if (err == nil) != (one.expected != "") || (err == nil && string(text) != one.expected) {
			t.Errorf("expected `%s`, got %s, %v", one.expected, text, err)
		}
	}
	if _, err := plainJSON(object{"a": Template("{{gid}}")}); err == nil {
		t.Error("a template was sent where the node reads none")
	}
}

func TestOnlyLabelsThatExistAreSentAndPreventALease(t *testing.T) {
	for labels, exist := range map[*Labels]bool{nil: false, {}: false, {"a": "b"}: true} {
		request := Request{Labels: labels}
		body, err := encoder{}.encode(request)
		_, areSent := body["labels"]
		if err != nil || areSent != exist || request.mayBeLeased() == exist {
			t.Error(labels, body, err)
		}
	}
}
