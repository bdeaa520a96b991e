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
	if values.IsNothing(output, f.output.name, f.output.saga.nullTestSources) {
		return []byte("null"), nil
	}
	written, err := values.Write(&output, f.output.name, f.output.saga.lists())
	if err != nil {
		return nil, mistake("%w", err)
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
	return plainJSON(written.Tree)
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
	if err := wire.Decode(received.Body, &body); err != nil {
		return nil, badInput("input", err)
	}
	input, nearNow, err := readInput[In](body.Input, kind == "do" && f.checksInput)
	pauses := kind == "do" && f.pauses
	if err != nil && pauses && !f.checksInput {
		return nil, brokenType("input", err)
	}
	if err != nil {
		return nil, badInput("input", err)
	}
	f.output.saga.warnOfDefaults(received.logger, "input", nearNow)
	call := &SagaCall[In]{
		Input: input, GID: received.GID, Key: received.branchKey(), UUIDKey: received.UUIDKey(),
		Attempt: received.attempt, Index: body.Index, Reason: body.Reason, item: body.Item,
		outputs: map[*reference]any{},
	}
	if f.output.saga.defaults.hasUUIDKeys {
		call.Key = call.UUIDKey
	}
	for _, need := range f.needs {
		ref := need.reference()
		text := body.Outputs[ref.name]
		call.outputs[ref], err = ref.decode(text)
		// A refused undo or delivery is stuck, so only a step refuses the default in an output.
		if err == nil && kind == "do" && f.isStep && ref.checkFixed != nil {
			nearNow, err = ref.checkFixed(text, call.outputs[ref])
			ref.saga.warnOfDefaults(received.logger, ref.name, nearNow)
		}
		if err != nil && pauses && ref.isFunction && !errors.Is(err, errOmitted) {
			return nil, brokenType(ref.name, err)
		}
		if err != nil {
			return nil, badInput(ref.name, err)
		}
	}
	return call, nil
}

func readInput[In any](
	text json.RawMessage, checksDefaults bool,
) (input In, nearNow []string, err error) {
	if len(text) > 0 {
		if err = wire.Decode(text, &input); err == nil && checksDefaults {
			nearNow, err = values.CheckFixed(text, &input, "input")
		}
	}
	if err != nil {
		return input, nil, err
	}
	err = validate(&input)
	return input, nearNow, err
}

// badInput is a refusal, because no retry would make the value fit.
func badInput(place string, err error) error {
	if err == nil {
		return nil
	}
	return Refuse(object{"code": "bad_input", "detail": fmt.Sprintf("%s: %v", place, err)})
}

// brokenType is no refusal, which would cancel a run that a corrected program could finish.
func brokenType(place string, err error) error {
	const format = "`%s` does not fit its type, although an earlier function has accepted or " +
		"returned it: correct the type or its validator: %v"
	return mistake(format, place, err)
}

func isBadInput(refusalBody []byte) bool {
	var body struct{ Code string }
	return wire.Decode(refusalBody, &body) == nil && body.Code == "bad_input"
}
