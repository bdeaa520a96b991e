// Package wire has the parts of the HTTP API's types that the SDK uses. Each type has the name of
// its schema in the OpenAPI document, against which a test checks it.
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

type Transaction struct {
	GID      string                 `json:"gid"`
	Outcome  string                 `json:"outcome"`
	State    string                 `json:"state"`
	Saga     string                 `json:"saga"`
	Input    any                    `json:"input"`
	Stuck    bool                   `json:"stuck"`
	Join     string                 `json:"join"`
	Reason   *AbortReason           `json:"reason"`
	Branches []BranchView           `json:"branches"`
	Waiting  []Waiting              `json:"waiting"`
	Sessions map[string]Session     `json:"sessions"`
	Results  map[string][]ResultSet `json:"results"`
	// Only the response to a GET has it.
	RestartedAs string `json:"restarted_as"`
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

type AbortReason struct {
	Code      string          `json:"code"`
	Message   string          `json:"message"`
	Cure      string          `json:"cure"`
	Branch    string          `json:"branch"`
	Body      json.RawMessage `json:"body"`
	Retryable bool            `json:"retryable"`
}

type BranchView struct {
	Name          string          `json:"name"`
	Kind          string          `json:"kind"`
	State         string          `json:"state"`
	After         []string        `json:"after"`
	JoinedBy      string          `json:"joined_by"`
	Skipped       string          `json:"skipped"`
	Refusal       *AbortReason    `json:"refusal"`
	Output        json.RawMessage `json:"output"`
	OutputJSON    string          `json:"output_json"`
	LastAnswer    string          `json:"last_answer"`
	WaitsFor      string          `json:"waits_for"`
	NextAttemptAt int64           `json:"next_attempt_at_ms"`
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

type Waiting struct {
	Branch string `json:"branch"`
	Until  int64  `json:"until_ms"`
}

type ResultSet struct {
	Columns []string `json:"columns"`
	Rows    [][]any  `json:"rows"`
}

type Session struct {
	Database string   `json:"database"`
	Begin    []string `json:"begin"`
	Prepare  []string `json:"prepare"`
	Commit   []string `json:"commit"`
	Rollback []string `json:"rollback"`
	Reset    []string `json:"reset"`
	Close    bool     `json:"close"`
}

type SessionBranch struct {
	Name     string `json:"name"`
	Resource string `json:"resource"`
	Kind     string `json:"kind"`
}

type Problem struct {
	Type        string       `json:"type"`
	Status      int          `json:"status"`
	Code        string       `json:"code"`
	Title       string       `json:"title"`
	Detail      string       `json:"detail"`
	Cure        string       `json:"cure,omitzero"`
	Retryable   bool         `json:"retryable,omitzero"`
	Prefixes    []string     `json:"prefixes,omitzero"`
	Differs     []string     `json:"differs,omitzero"`
	Transaction *Transaction `json:"transaction,omitzero"`
}

type CommitTransaction struct {
	Owner      string      `json:"owner,omitzero"`
	Joined     []string    `json:"joined,omitempty"`
	Ack        string      `json:"ack,omitzero"`
	OwnCommits []string    `json:"own_commits,omitempty"`
	Leased     *LeasedWork `json:"leased,omitzero"`
}

type AbortTransaction struct {
	Reason    string      `json:"reason"`
	Retryable bool        `json:"retryable"`
	Leased    *LeasedWork `json:"leased,omitzero"`
}

type SendSignal struct {
	Name string          `json:"name"`
	Data json.RawMessage `json:"data,omitzero"`
}

type SendReply struct {
	Branch string          `json:"branch"`
	Op     string          `json:"op"`
	Result string          `json:"result"`
	Output json.RawMessage `json:"output,omitempty"`
	Reason string          `json:"reason,omitzero"`
}

type AcquireLock struct {
	Request string `json:"request"`
	Owner   string `json:"owner"`
	Mode    any    `json:"mode,omitzero"`
	TTL     int64  `json:"ttl_ms"`
	Wait    int64  `json:"wait_ms"`
	Delay   int64  `json:"delay_ms,omitzero"`
}

type Lease struct {
	Lease  string `json:"lease"`
	Token  int64  `json:"token"`
	TTL    int64  `json:"ttl_ms"`
	Waited int64  `json:"waited_ms"`
}

type Resource struct {
	Name string `json:"name"`
}

type ClockTime struct {
	Now int64 `json:"now_ms"`
}

type Saga struct {
	Definition map[string]any `json:"definition"`
	Findings   []SagaFinding  `json:"findings"`
}

type Defaults struct {
	OnExhausted  string                 `json:"on_exhausted,omitzero"`
	ReleaseLocks string                 `json:"release_locks,omitzero"`
	Steps        map[string]StepOptions `json:"steps,omitempty"`
}

type StepOptions struct {
	OnExhausted string `json:"on_exhausted"`
}

type SagaFinding struct {
	Code    string `json:"code"`
	Branch  string `json:"branch"`
	Message string `json:"message"`
	Better  string `json:"better"`
}

type SagaLine struct {
	Name     string `json:"name"`
	Versions []int  `json:"versions"`
}

type TransactionPage struct {
	Transactions []TransactionLine `json:"transactions"`
	Next         string            `json:"next"`
	Unchecked    []string          `json:"unchecked"`
}

type TransactionLine struct {
	GID       string            `json:"gid"`
	State     string            `json:"state"`
	Saga      string            `json:"saga"`
	Labels    map[string]string `json:"labels"`
	ChangedAt int64             `json:"changed_at_ms"`
	Stuck     bool              `json:"stuck"`
	Restarted bool              `json:"restarted"`
	Steps     []CurrentStep     `json:"steps"`
}

type CurrentStep struct {
	Branch  string       `json:"branch"`
	Verb    string       `json:"verb"`
	Failure *StepFailure `json:"failure"`
}

type StepFailure struct {
	FailedAttempts int    `json:"failed_attempts"`
	At             int64  `json:"at_ms"`
	Message        string `json:"message"`
	Worker         string `json:"worker"`
	Function       string `json:"function"`
}
