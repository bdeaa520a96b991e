// Package wire has the types of the HTTP API. Each has the name of its schema in the OpenAPI
// document, from which sdks/generate.py writes types.go.
package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
)

// Decode reads one JSON value. Numbers in untyped places become [json.Number], with all digits.
func Decode(text []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(into); err != nil {
		return err
	}
	if _, err := decoder.Token(); err != io.EOF {
		return errors.New("there is more text after the JSON value")
	}
	return nil
}

// Branch returns the branch of this name, or nil.
func (t *Transaction) Branch(name string) *BranchView {
	for at := range t.Branches {
		if t.Branches[at].Name == name {
			return &t.Branches[at]
		}
	}
	return nil
}

// ExactOutput returns the output with all digits of its numbers.
func (b *BranchView) ExactOutput() json.RawMessage {
	switch {
	case b.OutputJSON != "":
		return json.RawMessage(b.OutputJSON)
	case b.Output != nil:
		return b.Output
	}
	return json.RawMessage("null")
}

// BegunKey has a KeyRun if its state is "running", and a KeyReplay if that is "done".
type BegunKey struct {
	State string `json:"state"`
	KeyRun
	KeyReplay
}
