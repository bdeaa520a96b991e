package handfast

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"

	"handfast/internal/values"
	"handfast/internal/wire"
)

// SagaCall is what each function of a saga gets.
type SagaCall[In any] struct {
	Input In
	GID   string
	// Key is the same in all attempts of a step and in its undo, and differs for each run, step and
	// item. Give it to a provider as an idempotency key or a reference. It is a UUID, except in
	// an old version that the node has stored without an edition, where it begins with the gid.
	Key string
	// UUIDKey is Key, but is a UUID in such a version too.
	UUIDKey string
	// Attempt counts the node's calls of this function, from 1.
	Attempt int
	// Index is the place of the item, in a branch with ForEach.
	Index int
	// Reason says why the run has aborted, in a [Delivery] whose When is "aborted".
	Reason *Reason

	item    json.RawMessage
	outputs map[*reference]any
	// Whether a value that does not fit its type is a refusal, and not a failed attempt.
	refusesMisfit bool
}

// Reason says why a run has aborted.
type Reason struct {
	Code    string `json:"code"`
	Message string `json:"message"`
	Branch  string `json:"branch"`
	// Body is that of the refusal, if there was one.
	Body json.RawMessage `json:"body"`
}

// Item decodes the item of a branch with ForEach. Return its error as it is: the run then pauses,
// or the step is refused if its OnExhausted is "abort".
func (c *SagaCall[In]) Item(into any) error { return c.misfit("item", wire.Decode(c.item, into)) }

// Output stands for the output of a saga's branch. A later function that lists it among its needs
// can read it.
type Output[In, Out any] struct{ ref *reference }

// Need is any [Output].
type Need interface{ reference() *reference }

type reference struct {
	saga               *declaration
	name               string
	isList, isDelivery bool
	// isRead is set once an undo or a later function takes the output.
	isRead bool
	// decode returns a *Out, or for a list a *[]Out.
	decode func(json.RawMessage) (any, error)
	// checkFixed is set for a branch that is no function, whose output may lack a default.
	checkFixed func(text json.RawMessage, decoded any) (nearNow []string, _ error)
	outType    reflect.Type
}

func newOutput[In, Out any](saga *Saga[In], branch Branch) Output[In, Out] {
	ref := &reference{saga: saga.declaration, name: branch.Name, decode: decodeAs[Out]}
	ref.outType = reflect.TypeFor[Out]()
	if ref.isList, ref.isDelivery = branch.ForEach != "", branch.Kind == Deliver; ref.isList {
		ref.decode = decodeAs[[]Out]
	}
	return Output[In, Out]{ref}
}

// decodeAs returns a *Value, which is nil for null or no text.
func decodeAs[Value any](text json.RawMessage) (_ any, err error) {
	var value *Value
	if err := values.CheckWhole(text); err != nil {
		return value, err
	}
	if len(text) > 0 && !values.IsMarkedNothing(text) {
		err = wire.Decode(text, &value)
	}
	return value, err
}

func checkFixedAs[Value any](name string) func(json.RawMessage, any) ([]string, error) {
	return func(text json.RawMessage, decoded any) ([]string, error) {
		return values.CheckFixed(text, decoded.(*Value), name)
	}
}

// markRead notes that a function takes the output, whose type must therefore be readable.
func (r *reference) markRead() {
	if r.saga != nil && !r.isRead {
		r.isRead = true
		r.saga.checkType(r.outType, r.name)
	}
}

func (o Output[In, Out]) reference() *reference {
	if o.ref == nil {
		return &reference{}
	}
	return o.ref
}

// Get returns the output. There is none if the branch was skipped or refused, or has timed out.
// It panics if the output is not among the function's needs, or is that of a branch with ForEach.
func (o Output[In, Out]) Get(call *SagaCall[In]) (output Out, ok bool) {
	if found := o.of(call, false).(*Out); found != nil {
		return *found, true
	}
	return output, false
}

// List is [Output.Get] for a branch with ForEach, which has an output for each item.
func (o Output[In, Out]) List(call *SagaCall[In]) (outputs []Out, ok bool) {
	if found := o.of(call, true).(*[]Out); found != nil {
		return *found, true
	}
	return nil, false
}

// From returns the output in the result of a run, from [Saga.Run] or [Client.Wait]. If there is
// none, the error matches [ErrNoOutput].
func (o Output[In, Out]) From(result Result) (Out, error) {
	return outputIn[Out](result, o.reference(), false)
}

// ListFrom is [Output.From] for a branch with ForEach.
func (o Output[In, Out]) ListFrom(result Result) ([]Out, error) {
	return outputIn[[]Out](result, o.reference(), true)
}

func outputIn[Value any](result Result, ref *reference, isList bool) (none Value, _ error) {
	var text json.RawMessage
	if err := result.Output(ref.name, &text); err != nil {
		return none, err
	}
	// The response to a start does not name the saga.
	saga, _, isNamed := strings.Cut(result.view.Saga, "@")
	if isNamed && saga != ref.saga.config.Name {
		return none, mistake("%s is no run of the saga %s", result.GID, ref.saga.config.Name)
	}
	if ref.isList != isList {
		return none, mistake("`%s`: use ListFrom with ForEach, and From without", ref.name)
	}
	found, err := ref.decode(text)
	if err != nil {
		return none, mistake("`%s` in run %s: %w", ref.name, result.GID, err)
	}
	if value := found.(*Value); value != nil {
		return *value, nil
	}
	return none, fmt.Errorf("%w: `%s` in run %s", ErrNoOutput, ref.name, result.GID)
}

func (o Output[In, Out]) of(call *SagaCall[In], isList bool) any {
	found, ok := call.outputs[o.ref]
	if !ok {
		panic(mistake("the output of `%s` is not among this function's needs", o.reference().name))
	}
	if o.ref.isList != isList {
		panic(mistake("`%s`: use List for a branch with ForEach, and Get for others", o.ref.name))
	}
	return found
}

// AddBranch adds a branch that is no function, such as a wait, a call to another service or an SQL
// step. Out is the type of its output.
func AddBranch[Out, In any](saga *Saga[In], branch Branch) Output[In, Out] {
	saga.add(branch)
	return newBranchOutput[Out](saga, branch)
}

// newBranchOutput is for an output that no function has written, and that may lack a default.
func newBranchOutput[Out, In any](saga *Saga[In], branch Branch) Output[In, Out] {
	output := newOutput[In, Out](saga, branch)
	if output.ref.checkFixed = checkFixedAs[Out](branch.Name); output.ref.isList {
		output.ref.checkFixed = checkFixedAs[[]Out](branch.Name)
	}
	return output
}

// TransactionStep adds a step that changes the database and nothing else. It commits together with
// the barrier, so it takes effect exactly once, and its undo runs only if it has.
//
// The branch has the step's name and options. The undo may be nil. A function returns [Refuse] to
// abort the run; after any other error it is called again.
func TransactionStep[In, Out, T any](
	saga *Saga[In], database *Database[T], branch Branch,
	do func(ctx context.Context, db T, call *SagaCall[In]) (Out, error),
	undo func(ctx context.Context, db T, call *SagaCall[In], output Out) error,
	needs ...Need,
) Output[In, Out] {
	step := functions[In, Out, T]{do: do, givenDo: do, givenUndo: undo}
	if undo != nil {
		step.undo = func(ctx context.Context, db T, call *SagaCall[In], output *Out) error {
			if output == nil {
				output = new(Out)
			}
			return undo(ctx, db, call, *output)
		}
	}
	return step.addTo(saga, database, branch, Step, needs)
}

// ExternalStep adds a step with any other effect, such as a charge. It runs at least once, always
// with the same Key; the database only keeps its row of the barrier, and no connection is held.
// Its context outlasts the node's call: it ends after 15 minutes, or after the branch's
// Retry.Within or UndoRetry.Within if one of them is longer.
//
// Its undo runs whenever it may have begun, also after a refusal. If no attempt has returned an
// output, that is nil: the undo must then look for the effect by the Key, and accept that there is
// none.
//
// In a saga without a Resource, it is [WorkerStep], and does not use the database.
func ExternalStep[In, Out, T any](
	saga *Saga[In], database *Database[T], branch Branch,
	do func(ctx context.Context, call *SagaCall[In]) (Out, error),
	undo func(ctx context.Context, call *SagaCall[In], output *Out) error,
	needs ...Need,
) Output[In, Out] {
	step := functions[In, Out, T]{isExternal: true, givenDo: do, givenUndo: undo}
	if do != nil {
		step.do = func(ctx context.Context, _ T, call *SagaCall[In]) (Out, error) {
			return do(ctx, call)
		}
	}
	if undo != nil {
		step.undo = func(ctx context.Context, _ T, call *SagaCall[In], output *Out) error {
			return undo(ctx, call, output)
		}
	}
	return step.addTo(saga, database, branch, Step, needs)
}

// WorkerStep is [ExternalStep] for a saga without a Resource, and needs no database. Its context
// ends at the branch's Timeout, or for another of the causes that [Worker] lists.
func WorkerStep[In, Out any](
	saga *Saga[In], branch Branch,
	do func(ctx context.Context, call *SagaCall[In]) (Out, error),
	undo func(ctx context.Context, call *SagaCall[In], output *Out) error,
	needs ...Need,
) Output[In, Out] {
	return ExternalStep(saga, (*Database[struct{}])(nil), branch, do, undo, needs...)
}

// Delivery adds a function that runs after the commit; or, if the branch's When is "aborted", after
// an abort and its undos. It takes effect exactly once in the database, and at least once
// elsewhere.
func Delivery[In, T any](
	saga *Saga[In], database *Database[T], branch Branch,
	do func(ctx context.Context, db T, call *SagaCall[In]) error,
	needs ...Need,
) {
	delivery := functions[In, struct{}, T]{givenDo: do}
	if do != nil {
		delivery.do = func(ctx context.Context, db T, call *SagaCall[In]) (struct{}, error) {
			return struct{}{}, do(ctx, db, call)
		}
	}
	delivery.addTo(saga, database, branch, Deliver, needs)
}

// WorkerDelivery is [Delivery] for a saga without a Resource, and needs no database. It runs at
// least once, always with the same Key.
func WorkerDelivery[In any](
	saga *Saga[In], branch Branch, do func(ctx context.Context, call *SagaCall[In]) error,
	needs ...Need,
) {
	delivery := functions[In, struct{}, struct{}]{isExternal: true, givenDo: do}
	if do != nil {
		delivery.do = func(ctx context.Context, _ struct{}, call *SagaCall[In]) (struct{}, error) {
			return struct{}{}, do(ctx, call)
		}
	}
	delivery.addTo(saga, nil, branch, Deliver, needs)
}

// functions are those of one branch, in the form that all kinds have in common.
type functions[In, Out, T any] struct {
	do         func(context.Context, T, *SagaCall[In]) (Out, error)
	undo       func(context.Context, T, *SagaCall[In], *Out) error
	isExternal bool
	// The same functions, as the application has given them.
	givenDo, givenUndo any

	database  *Database[T]
	isolation isolationLevel
	needs     []Need
	output    *reference
	isStep    bool
	// checksDefaults is set if no other function may have checked the input's defaults before.
	checksDefaults bool
	// pauses is set for a step that waits for an operator when its retries are over.
	pauses bool
	// How long the context of an external function lasts.
	within time.Duration
}

func (f functions[In, Out, T]) addTo(
	saga *Saga[In], database *Database[T], branch Branch, kind Kind, needs []Need,
) Output[In, Out] {
	output, served := f.prepare(saga, database, &branch, kind, needs)
	saga.addFunction(branch, kind, needs, served)
	return output
}

// prepare checks the functions, and takes the options out of the branch that only they use.
func (f functions[In, Out, T]) prepare(
	saga *Saga[In], database *Database[T], branch *Branch, kind Kind, needs []Need,
) (Output[In, Out], function) {
	if f.do == nil {
		saga.mistake("`%s` needs a function", branch.Name)
	}
	if database == nil && !(f.isExternal && saga.isInWorkers()) {
		saga.mistake("`%s` needs a Database: give it one, or make it a WorkerStep, "+
			"WorkerDelivery or WorkerWaitWithUndo of a saga without a Resource", branch.Name)
	}
	f.database, f.needs = database, needs
	f.isolation = saga.takeIsolation(branch, !f.isExternal)
	f.within = max(branch.Retry.Within, branch.UndoRetry.Within, functionWithin)
	output := newOutput[In, Out](saga, *branch)
	f.output, f.isStep = output.ref, kind == Step
	f.pauses = f.isStep && cmp.Or(branch.OnExhausted, saga.config.OnExhausted) != "abort"
	// An input that a step has refused must not keep a function from cleaning up.
	cleansUp := branch.When == "aborted" || kind == Wait
	f.checksDefaults = !cleansUp && !saga.followsFunction(*branch)
	if f.undo != nil {
		f.output.markRead()
	}
	for _, need := range needs {
		need.reference().markRead()
	}
	served := function{
		do: f.givenDo, undo: f.givenUndo, hasUndo: f.undo != nil, isExternal: f.isExternal,
		output: f.output,
	}
	if f.isExternal {
		served.answerOnRoute, served.answerInWorker = f.answerUnderLease, f.answerWithoutBarrier
	} else {
		served.answerOnRoute, served.answerInWorker = f.answerInTransaction, f.answerUnlessCancelled
		served.database = database
	}
	return output, served
}

func (f functions[In, Out, T]) answerInTransaction(received *ServiceCall) (settled, error) {
	ctx := received.Request.Context()
	return f.database.settleIsolated(ctx, f.isolation, received, f.workFor(ctx, received))
}

func (f functions[In, Out, T]) workFor(ctx context.Context, received *ServiceCall) barrierWork[T] {
	return func(l *local[T], doAnswer []byte) (answer []byte, _ error) {
		err := l.use(ctx, func(ctx context.Context, db T) (err error) {
			answer, err = f.invoke(ctx, db, received, received.Kind, doAnswer)
			return err
		})
		return answer, err
	}
}

func (f functions[In, Out, T]) answerUnderLease(received *ServiceCall) (settled, error) {
	invoke := func(kind string, doAnswer []byte) ([]byte, error) {
		// The node hangs up after some seconds, and its next call finds the result. Without any
		// limit, a function that hangs would keep the undo waiting for ever.
		ctx := context.WithoutCancel(received.Request.Context())
		ctx, cancel := context.WithTimeout(ctx, f.within)
		defer cancel()
		var noDatabase T
		return f.invoke(ctx, noDatabase, received, kind, doAnswer)
	}
	attempt := newAttempt(f.database, received)
	return externalCall[T]{attempt: attempt, invoke: invoke}.settle()
}
