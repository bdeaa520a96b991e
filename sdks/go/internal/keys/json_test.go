package keys

import (
	"strings"
	"testing"
)

func TestABodyIsComparedAsJSONOnlyIfItHasOneValue(t *testing.T) {
	nested := func(depth int, inner string) string {
		return strings.Repeat("[", depth) + inner + strings.Repeat("]", depth)
	}
	for body, isJSON := range map[string]bool{
		"\uFEFF 1 ":           true,
		`{"a":1,"a":2}`:       true,
		`"\ud83d\ude00"`:      true,
		`"\\ud800"`:           true,
		nested(depthMax, ""):  true,
		nested(depthMax, "1"): false,
		``:                    false,
		`1 2`:                 false,
		`[1}`:                 false,
		`[1,]`:                false,
		`{"a"}`:               false,
		`{1:2}`:               false,
		`{"\udc00":1}`:        false,
		"\"\xff\"":            false,
	} {
		if (parseJSON([]byte(body)) != nil) != isJSON {
			t.Errorf("%q is JSON: %t", body, !isJSON)
		}
	}
}
