package handfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"handfast/internal/values"
	"handfast/internal/wire"
)

// invoke runs the do, or the undo if there is one, which gets the answer of a do that has returned.
func (f functions[In, Out, T]) invoke(
	ctx context.Context, db T, received *ServiceCall, kind string, doAnswer []byte,
) ([]byte, error) {
	answer := []byte("null")
	if kind != "do" && f.undo == nil {
		return answer, nil
	}
	call, err := f.readCall(received, kind)
	if err != nil {
		return nil, err
	}
	if kind == "do" {
		answer, err = f.invokeDo(ctx, db, call, received)
	} else {
		err = f.invokeUndo(ctx, db, call, received, doAnswer)
	}
	if errors.Is(err, ErrLater) {
		return nil, mistake("a saga's function cannot answer later: use a wait")
	}
	return answer, err
}

func (f functions[In, Out, T]) invokeDo(
	ctx context.Context, db T, call *SagaCall[In], received *ServiceCall,
) ([]byte, error) {
	var output Out
	ctx = received.asParent(ctx, f.isStep)
	err := received.around(ctx, f.info("do"), func(ctx context.Context) (err error) {
		output, err = f.do(ctx, db, call)
		return err
	})
	if err = cmp.Or(err, checkOutput(output)); err != nil {
		return nil, err
	}
	// Only in a version without an edition can a condition make a nil slice null.
	var conditions []string
	if received.hasPlainKey() {
		conditions = f.output.saga.conditions()
	}
	if values.IsNothing(output, f.output.name, conditions) {
		return []byte("null"), nil
	}
	written, err := values.Write(&output, f.output.name, f.output.saga.lists())
	if err != nil {
		return f.unrecordable(received, err)
	}
	if written.ErrorPath != "" && f.output.isRead {
		const format = "`%s` is an error, which cannot be read from its own JSON: " +
			"return it as the second result"
		return nil, mistake(format, written.ErrorPath)
	}
	// The function has had its effect, and another attempt would only return the same.
	if written.Loss != nil {
		f.output.saga.warnOnce(received.logger, lossWarning, f.output.name, "detail", written.Loss)
	}
	answer, err := marshalPlain(written.Tree)
	if err == nil && !f.output.saga.isInWorkers() {
		err = checkAnswerLength(answer)
	}
	if err != nil {
		return f.unrecordable(received, err)
	}
	return answer, nil
}

// unrecordable returns the result of a do whose output cannot be recorded. After failed attempts,
// the undo of an external step would get nil, as if the function had never returned. So that step
// is done, with a mark in place of its output, at which the undo stops.
func (f functions[In, Out, T]) unrecordable(received *ServiceCall, cause error) ([]byte, error) {
	if !f.isExternal || f.undo == nil {
		return nil, mistake("%w", cause)
	}
	const text = "handfast: a step is done, but its output is lost, so its undo cannot run"
	received.logger.Error(text, "gid", received.GID, "step", f.output.name, "error", cause)
	return values.Lost(cut(cause.Error(), messageBytesMax)), nil
}

func (f functions[In, Out, T]) invokeUndo(
	ctx context.Context, db T, call *SagaCall[In], received *ServiceCall, doAnswer []byte,
) error {
	output, err := decodeAs[Out](doAnswer)
	if err != nil {
		return badInput("the step's output", err)
	}
	if output == any((*Out)(nil)) && doAnswer != nil {
		// The step has returned, although its output is null.
		output = new(Out)
	}
	return received.around(ctx, f.info("undo"), func(ctx context.Context) error {
		return f.undo(ctx, db, call, output.(*Out))
	})
}

func (f functions[In, Out, T]) info(verb string) CallInfo {
	return CallInfo{Saga: f.output.saga.config.Name, Step: f.output.name, Verb: verb}
}

// readCall reads a body with its declared types.
func (f functions[In, Out, T]) readCall(received *ServiceCall, kind string) (*SagaCall[In], error) {
	var body struct {
		Input   json.RawMessage
		Outputs map[string]json.RawMessage
		Item    json.RawMessage
		Index   int
		Reason  *Reason
	}
	call := &SagaCall[In]{
		GID: received.GID, Key: received.functionKey, UUIDKey: received.UUIDKey(),
		Attempt: received.attempt, outputs: map[*reference]any{},
		// A refused undo or delivery cancels nothing: it is stuck at once.
		refusesMisfit: kind != "do" || !f.pauses,
	}
	if err := wire.Decode(received.Body, &body); err != nil {
		return nil, call.misfit("input", err)
	}
	call.Index, call.Reason, call.item = body.Index, body.Reason, body.Item
	if err := f.readInput(call, received, body.Input, kind); err != nil {
		return nil, err
	}
	for _, need := range f.needs {
		ref := need.reference()
		text := body.Outputs[ref.name]
		output, err := ref.decode(text)
		if err != nil {
			return nil, call.misfit(ref.name, err)
		}
		call.outputs[ref] = output
		// A refused undo or delivery is stuck, so only a step refuses the default in an output.
		if kind == "do" && f.isStep && ref.checkFixed != nil {
			nearNow, err := ref.checkFixed(text, output)
			if err != nil {
				return nil, badInput(ref.name, err)
			}
			ref.saga.warnOfDefaults(received.logger, ref.name, nearNow)
		}
	}
	return call, nil
}

func (f functions[In, Out, T]) readInput(
	call *SagaCall[In], received *ServiceCall, text json.RawMessage, kind string,
) error {
	if len(text) > 0 {
		if err := wire.Decode(text, &call.Input); err != nil {
			return call.misfit("input", err)
		}
	}
	if len(text) > 0 && kind == "do" && f.checksDefaults {
		nearNow, err := values.CheckFixed(text, &call.Input, "input")
		if err != nil {
			return badInput("input", err)
		}
		f.output.saga.warnOfDefaults(received.logger, "input", nearNow)
	}
	return call.misfit("input", validate(&call.Input))
}

// misfit returns the error for a value that does not fit its type, or nil if err is nil. A refusal
// would cancel a run that a corrected program could finish.
func (c *SagaCall[In]) misfit(place string, err error) error {
	if err == nil {
		return nil
	}
	if c.refusesMisfit {
		return badInput(place, err)
	}
	// It wraps nothing, because a validator's error could be a refusal.
	const format = "`%s` does not fit its type: %v. Correct the type or its validator, " +
		"or cancel the run"
	return mistake(format, place, err)
}

func badInput(place string, err error) error {
	return Refuse(object{"code": "bad_input", "detail": fmt.Sprintf("%s: %v", place, err)})
}

func isBadInput(refusalBody []byte) bool {
	var body struct{ Code string }
	return wire.Decode(refusalBody, &body) == nil && body.Code == "bad_input"
}
