package handfast

import (
	"cmp"
	"time"
)

// Request describes a transaction. The fields of these types are those of the HTTP API, and the
// manual explains them. A zero value means the node's default.
type Request struct {
	// GID is your name for the transaction, which commits at most once under it. If it is empty,
	// the client makes one.
	GID      string   `api:"gid"`
	Branches []Branch `api:"branches"`
	// Input has the values that templates can use as {{input.field}}.
	Input any `api:"input"`
	// Deadline is the time until the decision. For a block, the default is 60 s.
	Deadline time.Duration `api:"deadline_ms"`
	// Timeout is the time for the votes. The default is 5 s.
	Timeout time.Duration `api:"timeout_ms"`
	// Locks are held until the transaction has ended everywhere.
	Locks    []string      `api:"locks"`
	LockWait time.Duration `api:"lock_wait_ms"`
	// Isolation is "serializable", or for a whole transaction that only reads, "snapshot".
	Isolation string `api:"isolation"`
	// Ack is "applied" to wait until the databases have committed, or "decided". A block that has
	// written to a database waits by default, so that the caller reads its own writes.
	Ack    string `api:"ack"`
	Decide string `api:"decide"`
	// Sessions are the resources that a block will join, which saves a request for each. The
	// transaction aborts if one of them is not joined.
	Sessions []string `api:"-"`
	// Ask is for [Database.Outbox].
	Ask Ask `api:"ask"`
	// Labels let [Client.ListRuns] find it. A block with labels uses no session lease.
	Labels *Labels `api:"labels"`
}

// Ask is the call with which the node asks whether an outbox's local transaction has committed.
type Ask struct {
	Resource string `api:"resource"`
	Call     Call   `api:"call"`
}

// Kind says when a branch runs.
type Kind string

const (
	// Prepare is the default: SQL, keys or a reservation, which vote before the decision.
	Prepare Kind = "prepare"
	// Step is done at once, and undone after an abort.
	Step Kind = "step"
	// Deliver is sent after the decision, until it succeeds.
	Deliver Kind = "deliver"
	// Wait waits for a signal or a time.
	Wait Kind = "wait"
)

// Branch is one participant's part of a transaction.
type Branch struct {
	Name     string `api:"name"`
	Resource string `api:"resource"`
	Kind     Kind   `api:"kind"`
	// After names the predecessors. If it is empty but not nil, the branch starts at once.
	After []string `api:"after"`
	// If, Require, ForEach and Accept are expressions, without braces.
	If      string  `api:"if"`
	Require Require `api:"require"`
	ForEach string  `api:"for_each"`
	AtOnce  int     `api:"at_once"`

	SQL []Statement `api:"sql"`
	// Keys are operations at a shard, as JSON values.
	Keys []any `api:"keys"`
	// Isolation is "read_committed", "repeatable_read" or "serializable". It is also the level of
	// a [TransactionStep] with its undo, or of a [Delivery], and then no part of the definition.
	Isolation        string        `api:"isolation"`
	StatementTimeout time.Duration `api:"statement_timeout_ms"`
	LockTimeout      time.Duration `api:"lock_timeout_ms"`
	Fence            Fence         `api:"fence"`

	// Events, Expect and Checks are as in an [Append], for the Resource "events".
	Events []NewEvent   `api:"events"`
	Expect Expect       `api:"expect"`
	Checks []EventCheck `api:"checks"`

	Do             Call          `api:"do"`
	Undo           Call          `api:"undo"`
	Try            Call          `api:"try"`
	Confirm        Call          `api:"confirm"`
	Cancel         Call          `api:"cancel"`
	Retry          Retry         `api:"retry"`
	UndoRetry      Retry         `api:"undo_retry"`
	Responses      Responses     `api:"responses"`
	Poll           Poll          `api:"poll"`
	ReplyWithin    time.Duration `api:"reply_within_ms"`
	AbsentIsUndone bool          `api:"absent_is_undone"`
	NoReturn       bool          `api:"no_return"`
	// OnRefusal is "abort" or "continue", and WithoutOutput is "wait" or "continue".
	OnRefusal     string `api:"on_refusal"`
	WithoutOutput string `api:"without_output"`
	Compensation  string `api:"compensation"`
	// Timeout limits each attempt of a function in a [Worker]: 10 minutes by default, and a day at
	// most. UndoTimeout does that for its undo, and is Timeout by default.
	Timeout     time.Duration `api:"-,worker"`
	UndoTimeout time.Duration `api:"-,worker"`
	// Concurrency is how many calls of this function may run at once in each [Worker], up to 4,096.
	// It does not limit undos, and changing it needs no new version of the saga. For a limit over
	// all workers, use Limit.
	Concurrency int `api:"-,concurrency"`
	// Limit is for a step or delivery of a [Saga], and holds over all workers and versions.
	Limit StepLimit `api:"-,saga"`
	// OnExhausted replaces that of the [SagaConfig] for this step.
	OnExhausted string `api:"-,saga"`

	Message Message `api:"message"`
	// When is "aborted" for a delivery that is sent after an abort instead.
	When string `api:"when"`
	// OrderKey is a string. In a [Saga], it can be a [Template].
	OrderKey any `api:"order_key,definition"`

	Signal  string        `api:"signal"`
	Signals []string      `api:"signals"`
	Accept  string        `api:"accept"`
	Within  time.Duration `api:"within_ms"`
	Delay   time.Duration `api:"delay_ms"`
	// Until is a [time.Time] or a [Template].
	Until any `api:"until,templates"`
	// OnTimeout is "abort" or "continue".
	OnTimeout string `api:"on_timeout"`
	// ID is an expression, such as "data.charge". Signals with the same id are repeats. With a
	// Resource and an Undo, each id that the run does not use is undone. See [WaitWithUndo].
	ID string `api:"id"`
	// Unused is "drop" to drop a signal that a wait without an Undo did not take. Otherwise it is
	// shown to an operator.
	Unused string `api:"unused"`
}

// Call is a request to a service, statements for a database, or a command for a broker.
type Call struct {
	// Route is the method and the path, such as "POST /charges".
	Route   Template            `api:"call"`
	Headers map[string]Template `api:"headers"`
	// Body is sent as JSON. Its strings are text, and it can have a [Template] in place of any.
	Body      any         `api:"body,templates"`
	Responses Responses   `api:"responses"`
	SQL       []Statement `api:"sql"`
	Message   Message     `api:"message"`
}

// Message is a CloudEvent, unless Format says otherwise.
type Message struct {
	Type    Template `api:"type"`
	Subject Template `api:"subject"`
	// Data is as the body of a [Call].
	Data          any                 `api:"data,templates"`
	Path          Template            `api:"path"`
	To            Template            `api:"to"`
	Key           Template            `api:"key"`
	Headers       map[string]Template `api:"headers"`
	Format        string              `api:"format"`
	CorrelationID Template            `api:"correlationid"`
	CausationID   Template            `api:"causationid"`
}

// Statement is SQL that the node runs.
type Statement struct {
	// Text has the database's own placeholders.
	Text string
	// Args are strings, numbers, booleans, times, nil, and lists of these. An argument can also be
	// a [Template] that is one whole value, such as "{{pay.id}}".
	Args []any
	// Rows is the number of rows that it must change or return.
	Rows *int
	// Returns includes its rows in the result.
	Returns bool
}

// Retry is the schedule of a branch's calls.
type Retry struct {
	Attempts int           `api:"attempts"`
	Within   time.Duration `api:"within_ms"`
	First    time.Duration `api:"first_ms"`
	Cap      time.Duration `api:"cap_ms"`
	Call     time.Duration `api:"call_ms"`
}

// Responses has the rules for a service's responses. A rule is a status, or an expression.
type Responses struct {
	Done       []any `api:"done"`
	Refused    []any `api:"refused"`
	Retry      []any `api:"retry"`
	InProgress []any `api:"in_progress"`
}

// Poll asks for the result of a job that a step has started.
type Poll struct {
	Route     Template      `api:"call"`
	Every     time.Duration `api:"every_ms"`
	Within    time.Duration `api:"within_ms"`
	Responses Responses     `api:"responses"`
}

// Require aborts the transaction unless its expression is true.
type Require struct {
	That   string `api:"that"`
	Reason string `api:"reason"`
}

// The node's defaults.
const (
	defaultDeadline = time.Minute
	defaultVotes    = 5 * time.Second
	defaultLockWait = 5 * time.Second
	defaultStep     = 30 * time.Second
	defaultPoll     = time.Hour
	// The node responds at once if a run waits for longer than this.
	shortWait = 5 * time.Second
	// How long the node holds back its response for `ack: applied`.
	applyWait = 5 * time.Second
)

// nodeTime returns the longest time for which the node holds back a response for this branch.
func (b *Branch) nodeTime() time.Duration {
	if b.Kind == Wait {
		return shortWait
	}
	if b.Kind != Step {
		return 0
	}
	total := cmp.Or(b.Retry.Within, defaultStep) + b.ReplyWithin
	if b.Poll.Responses.Done != nil || b.Poll.Route != "" {
		total += cmp.Or(b.Poll.Within, defaultPoll)
	}
	return total
}

func (r *Request) deadline() time.Duration { return cmp.Or(r.Deadline, defaultDeadline) }

func (r *Request) votesTime() time.Duration { return cmp.Or(r.Timeout, defaultVotes) }

func (r *Request) commitTime() time.Duration { return r.votesTime() + applyWait }

func (r *Request) locksTime() time.Duration {
	if len(r.Locks) == 0 {
		return 0
	}
	return cmp.Or(r.LockWait, defaultLockWait)
}

// stepsTime returns the longest time for the locks, and then all steps in turn.
func (r *Request) stepsTime() time.Duration {
	var total time.Duration
	for at := range r.Branches {
		total += r.Branches[at].nodeTime()
	}
	return r.locksTime() + min(total, cmp.Or(r.Deadline, total))
}
