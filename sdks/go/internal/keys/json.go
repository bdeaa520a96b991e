package keys

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

const depthMax = 128

// jsonValue is JSON in a form that is the same for all spellings of the value. The canonical form
// of jsontext would round numbers to doubles, so that different amounts could share a digest.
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
	// The decoder refuses invalid UTF-8 and lone surrogates, which would all read as U+FFFD.
	decoder := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true))
	value, ok := readValue(decoder)
	if _, err := decoder.ReadToken(); !ok || err != io.EOF {
		return nil
	}
	return &value
}

func readValue(decoder *jsontext.Decoder) (value jsonValue, ok bool) {
	if decoder.StackDepth() == depthMax {
		return value, false
	}
	token, err := decoder.ReadToken()
	if err != nil {
		return value, false
	}
	switch kind := token.Kind(); kind {
	case jsontext.KindBeginObject, jsontext.KindBeginArray:
		return readMembers(decoder, kind)
	case jsontext.KindString:
		return jsonValue{kind: 't', text: token.String()}, true
	case jsontext.KindNumber:
		text, ok := exactNumber(token.String())
		return jsonValue{kind: 'p', text: text}, ok
	}
	return jsonValue{kind: 'p', text: token.String()}, true
}

func readMembers(decoder *jsontext.Decoder, kind jsontext.Kind) (jsonValue, bool) {
	value := jsonValue{kind: byte(kind)}
	end := jsontext.KindEndArray
	if kind == jsontext.KindBeginObject {
		end = jsontext.KindEndObject
	}
	for decoder.PeekKind() != end {
		var name string
		if kind == jsontext.KindBeginObject {
			token, err := decoder.ReadToken()
			if err != nil {
				return value, false
			}
			name = token.String()
		}
		member, ok := readValue(decoder)
		if !ok {
			return value, false
		}
		member.name = name
		value.members = append(value.members, member)
	}
	slices.SortStableFunc(value.members, func(a, b jsonValue) int {
		return strings.Compare(a.name, b.name)
	})
	_, err := decoder.ReadToken()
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
