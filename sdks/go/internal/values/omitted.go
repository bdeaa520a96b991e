package values

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

const (
	// Omitted stands for an output that is too long to be sent, or was blanked.
	Omitted    = `{"` + omittedKey + `":true}`
	omittedKey = "handfast.omitted"
	causeKey   = "handfast.cause"
)

var errOmitted = errors.New("the output was too long for the node to keep: return less, " +
	"such as the key under which it is stored. After a restore, the barrier may have blanked it")

// Lost stands for an output that could not be recorded for this cause.
func Lost(cause string) []byte {
	// The node looks for the mark in the first field.
	text, _ := json.Marshal(cause)
	return fmt.Appendf(nil, `{%q:true,%q:%s}`, omittedKey, causeKey, text)
}

// CheckWhole returns an error if an output, or a part of it, was left out.
func CheckWhole(text []byte) error {
	var tree any
	if !bytes.Contains(text, []byte(omittedKey)) || json.Unmarshal(text, &tree) != nil ||
		!hasOmitted(tree) {
		return nil
	}
	fields, _ := tree.(object)
	if cause, ok := fields[causeKey].(string); ok {
		return errors.New("the step has returned an output that could not be recorded: " + cause)
	}
	return errOmitted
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
