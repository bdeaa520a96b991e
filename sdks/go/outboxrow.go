package handfast

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"handfast/internal/limits"
)

// outboxRow returns the text of a row: the field that names the kind of the request, and then the
// others, of which there must be at least one. It refuses a size or form that the node would.
func outboxRow(kind, name string, others object) (string, error) {
	rest, err := compactJSON(others)
	if err != nil {
		return "", mistake("%w", err)
	}
	// A checked name has no character that Go and JSON quote differently.
	row := fmt.Sprintf("{%q:%q,%s", kind, name, escapeNonASCII(rest[1:]))
	if len(row) > limits.RequestBytesMax {
		return "", mistake("the request has %d bytes, with its non-ASCII characters as escapes, "+
			"and the node reads at most %d: %s", len(row), limits.RequestBytesMax, cureForSize)
	}
	if err := checkFields(rest); err != nil {
		return "", mistake("%w", err)
	}
	return row, nil
}

const cureForSize = "store large data elsewhere, and send its key"

// encoding/json would replace invalid text silently, and escape more than the node counts.
var compactOptions = jsonv2.JoinOptions(
	json.DefaultOptionsV1(),
	jsontext.AllowInvalidUTF8(false),
	jsontext.PreserveRawStrings(false),
	jsontext.EscapeForHTML(false),
	jsontext.EscapeForJS(false),
)

// compactJSON returns the JSON whose bytes the node counts.
func compactJSON(value any) ([]byte, error) {
	text, err := jsonv2.Marshal(value, compactOptions)
	if err == nil {
		return text, nil
	}
	if _, otherCause := json.Marshal(value); otherCause != nil {
		return nil, otherCause
	}
	return nil, fmt.Errorf("a text is not valid UTF-8, or has half a surrogate pair: cut texts "+
		"between characters, and send binary data as []byte: %w", err)
}

// checkText must see an application's value before anything else turns that into JSON.
func checkText(value any) error {
	_, err := compactJSON(value)
	return err
}

// escapeNonASCII makes JSON pass any character set of a connection or a database unchanged.
func escapeNonASCII(text []byte) []byte {
	escaped := make([]byte, 0, len(text))
	for _, char := range string(text) {
		if char < utf8.RuneSelf {
			escaped = append(escaped, byte(char))
			continue
		}
		for _, unit := range utf16.AppendRune(nil, char) {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	return escaped
}

// checkFields takes a request as compact JSON.
func checkFields(request []byte) error {
	var fields map[string]jsontext.Value
	if err := json.Unmarshal(request, &fields); err != nil {
		return err
	}
	for name, value := range fields {
		if depth := depthOf(value); depth >= limits.DepthMax {
			return fmt.Errorf("`%s` has %d nested lists and objects, and the node reads at most "+
				"%d: flatten it, or send it as a string", name, depth, limits.DepthMax-1)
		}
	}
	input := fields["input"]
	if input != nil && input.Kind() != '{' && input.Kind() != 'n' {
		return errors.New("`input` must be a JSON object: give a struct or a map")
	}
	if err := checkSize("input", input, limits.InputBytesMax); err != nil {
		return err
	}
	return checkSize("data", fields["data"], limits.SignalDataBytesMax)
}

func checkSize(field string, value jsontext.Value, bytesMax int) error {
	if len(value) <= bytesMax {
		return nil
	}
	return fmt.Errorf("`%s` has %d bytes as JSON, and the node takes at most %d: %s",
		field, len(value), bytesMax, cureForSize)
}

// depthOf takes valid JSON.
func depthOf(value jsontext.Value) (depth int) {
	decoder := jsontext.NewDecoder(bytes.NewBuffer(value), jsontext.AllowDuplicateNames(true))
	for {
		if _, err := decoder.ReadToken(); err != nil {
			return depth
		}
		depth = max(depth, decoder.StackDepth())
	}
}

// shortReason replaces invalid text too, because a mere note must not stop a cancellation.
func shortReason(reason string) string {
	reason = strings.ToValidUTF8(reason, string(utf8.RuneError))
	if len(reason) <= limits.ReasonBytesMax {
		return reason
	}
	end := limits.ReasonBytesMax
	for !utf8.RuneStart(reason[end]) {
		end--
	}
	return reason[:end]
}
