package handfast

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strings"
)

// Template is text in which the node replaces each {{…}}, such as "DELETE /rooms/{{book.id}}".
//
// A plain string is never a template, also not inside a body. A constant converts to a Template by
// itself, and a variable does not: add it with [Text].
type Template string

// brace is the template for one opening brace.
const brace = "{{'{'}}"

// twoBraces is the template for two opening braces.
const twoBraces = "{{'{{'}}"

// templateMark tells a Template from a string after encoding/json has written both. Nobody outside
// this process knows it, so no data can have it.
var templateMark = "template" + rand.Text()

// MarshalJSON is for this package, which replaces the result before it sends anything.
func (t Template) MarshalJSON() ([]byte, error) { return json.Marshal(templateMark + t.source()) }

// source is the text for the node, which would read a single brace before [Text]'s as an opening.
func (t Template) source() string { return strings.ReplaceAll(string(t), "{"+brace, brace+brace) }

// Text returns the template that gives exactly this text. In a path, escape the text first:
//
//	"DELETE /rooms/" + handfast.Text(url.PathEscape(room))
func Text(text string) Template {
	// A single brace at either end could form a pair with the neighbouring template.
	var before, after string
	if rest, ok := strings.CutPrefix(text, "{"); ok {
		before, text = brace, rest
	}
	if text = escapeBraces(text); strings.HasSuffix(text, "{") {
		text, after = text[:len(text)-1], brace
	}
	return Template(before + text + after)
}

func escapeBraces(text string) string { return strings.ReplaceAll(text, "{{", twoBraces) }

var (
	unescapeBraces = strings.NewReplacer(brace, "{", twoBraces, "{{")
	blankEscapes   = strings.NewReplacer(brace, " ", twoBraces, " ")
)

// plainText undoes [Text], and refuses a template that has a placeholder.
func (t Template) plainText() (string, error) {
	if strings.Contains(blankEscapes.Replace(string(t)), "{{") {
		return "", fmt.Errorf("%w, or use Text for braces", errNoTemplate)
	}
	return unescapeBraces.Replace(string(t)), nil
}

func plainTexts(templates map[string]Template) (map[string]string, error) {
	texts := map[string]string{}
	for name, template := range templates {
		text, err := template.plainText()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		texts[name] = text
	}
	return texts, nil
}

// wholeExpression returns what is inside the braces of a text that is exactly one template.
func wholeExpression(text string) (string, bool) {
	inner, begins := strings.CutPrefix(text, "{{")
	inner, ends := strings.CutSuffix(inner, "}}")
	return strings.TrimSpace(inner), begins && ends && !strings.ContainsAny(inner, "{}")
}
