package keys

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const depthMax = 128

// It matches each escape, and its group matches half of a surrogate pair that stands alone.
var stringEscape = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f])|\\.`)

// jsonValue is JSON in a form that is the same for all spellings of the value.
type jsonValue struct {
	// It is '{', '[', 't' for a string, or 'p' for a number, a boolean or null.
	kind byte
	text string
	// An object's members are sorted by name, and keep repeated names.
	members []jsonValue
	name    string
}

// parseJSON returns nil for a body that must be compared as bytes.
func parseJSON(body []byte) *jsonValue {
	body = bytes.TrimPrefix(body, []byte("\uFEFF"))
	// encoding/json would read different bad characters as the same one.
	if !utf8.Valid(body) || !json.Valid(body) || hasLoneSurrogate(body) {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(body))
	decoder.UseNumber()
	if value, ok := readValue(decoder, depthMax); ok {
		return &value
	}
	return nil
}

func hasLoneSurrogate(body []byte) bool {
	if !bytes.Contains(body, []byte(`\ud`)) && !bytes.Contains(body, []byte(`\uD`)) {
		return false
	}
	return slices.ContainsFunc(stringEscape.FindAllSubmatchIndex(body, -1), func(match []int) bool {
		return match[2] >= 0
	})
}

func readValue(decoder *json.Decoder, depth int) (value jsonValue, ok bool) {
	token, err := decoder.Token()
	if err != nil || depth == 0 {
		return value, false
	}
	switch typed := token.(type) {
	case json.Delim:
		return readMembers(decoder, byte(typed), depth)
	case string:
		return jsonValue{kind: 't', text: typed}, true
	case json.Number:
		text, ok := exactNumber(string(typed))
		return jsonValue{kind: 'p', text: text}, ok
	case bool:
		return jsonValue{kind: 'p', text: strconv.FormatBool(typed)}, true
	}
	return jsonValue{kind: 'p', text: "null"}, true
}

func readMembers(decoder *json.Decoder, kind byte, depth int) (jsonValue, bool) {
	value := jsonValue{kind: kind}
	for decoder.More() {
		var name string
		if kind == '{' {
			token, _ := decoder.Token()
			name, _ = token.(string)
		}
		member, ok := readValue(decoder, depth-1)
		if !ok {
			return value, false
		}
		member.name = name
		value.members = append(value.members, member)
	}
	slices.SortStableFunc(value.members, func(a, b jsonValue) int {
		return strings.Compare(a.name, b.name)
	})
	_, err := decoder.Token()
	return value, err == nil
}

// exactNumber returns the digits without zeros at either end, and the exponent: -12e3.
func exactNumber(number string) (string, bool) {
	unsigned := strings.TrimPrefix(number, "-")
	sign := number[:len(number)-len(unsigned)]
	mantissa, power, _ := strings.Cut(strings.ToLower(unsigned), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimRight(whole+fraction, "0")
	written, err := strconv.ParseInt(cmp.Or(power, "0"), 10, 64)
	exponent := big.NewInt(written)
	exponent.Add(exponent, big.NewInt(int64(len(whole)-len(digits))))
	if err != nil || !exponent.IsInt64() {
		return "", false
	}
	if digits = strings.TrimLeft(digits, "0"); digits == "" {
		return "0", true
	}
	return fmt.Sprintf("%s%se%d", sign, digits, exponent), true
}

// at returns the value at a JSON pointer, or nil.
func (v *jsonValue) at(pointer string) *jsonValue {
	for token := range strings.SplitSeq(pointer[1:], "/") {
		if v == nil {
			break
		}
		v = v.member(token)
	}
	return v
}

func (v *jsonValue) member(token string) *jsonValue {
	if v.kind == '[' {
		index, err := strconv.ParseUint(token, 10, 31)
		if err != nil || int(index) >= len(v.members) {
			return nil
		}
		return &v.members[index]
	}
	name := strings.NewReplacer("~1", "/", "~0", "~").Replace(token)
	// Most parsers keep the last of a repeated name.
	for _, member := range slices.Backward(v.members) {
		if member.name == name {
			return &member
		}
	}
	return nil
}

// digest is also defined for nil, which stands for a missing field.
func (v *jsonValue) digest() string {
	data := []byte("json")
	if v != nil {
		data = v.appendTo(data)
	}
	return digest(data)
}

func (v *jsonValue) appendTo(data []byte) []byte {
	data = append(data, v.kind)
	switch v.kind {
	case '{':
		for _, member := range v.members {
			data = member.appendTo(AppendSized(data, member.name))
		}
		return append(data, '}')
	case '[':
		for _, member := range v.members {
			data = member.appendTo(data)
		}
		return append(data, ']')
	}
	return AppendSized(data, v.text)
}
