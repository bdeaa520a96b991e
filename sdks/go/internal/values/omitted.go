package values

import (
	"bytes"
	"encoding/json"
	"slices"
)

const (
	// Omitted stands for an output that is too long to be sent.
	Omitted    = `{"` + omittedKey + `":true}`
	omittedKey = "handfast.omitted"
)

// IsOmitted reports whether an output, or a part of it, was left out for its length.
func IsOmitted(text []byte) bool {
	var tree any
	return bytes.Contains(text, []byte(omittedKey)) && json.Unmarshal(text, &tree) == nil &&
		hasOmitted(tree)
}

func hasOmitted(tree any) bool {
	switch typed := tree.(type) {
	case []any:
		return slices.ContainsFunc(typed, hasOmitted)
	case object:
		for key, item := range typed {
			if (key == omittedKey && item == true) || hasOmitted(item) {
				return true
			}
		}
	}
	return false
}
