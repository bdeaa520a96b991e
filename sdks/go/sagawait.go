package handfast

import (
	"cmp"
	"context"
	"reflect"
	"slices"
)

// WaitWithUndo adds a wait whose signal must not be lost, such as a payment. Signal is the type of
// its output. The branch needs an ID, which tells one payment from another.
//
// The undo runs for each id that the run does not use: a late signal, a second one, and one of a
// run that skips the wait or aborts. It runs as a [Delivery] does, with a Key for each id, and
// perhaps long after the run has ended. So it gets no output of another branch. The branch's
// UndoRetry, UndoTimeout, Concurrency and Isolation apply to it.
func WaitWithUndo[In, Signal, T any](
	saga *Saga[In], database *Database[T], branch Branch,
	undo func(ctx context.Context, db T, call *SagaCall[In], signal Signal) error,
) Output[In, Signal] {
	delivery := functions[In, struct{}, T]{givenDo: undo}
	return addWait(saga, database, branch, delivery, undo)
}

// WorkerWaitWithUndo is [WaitWithUndo] for a saga without a Resource, and needs no database. The
// undo runs at least once for each id, always with the same Key.
func WorkerWaitWithUndo[In, Signal any](
	saga *Saga[In], branch Branch,
	undo func(ctx context.Context, call *SagaCall[In], signal Signal) error,
) Output[In, Signal] {
	var withDatabase func(context.Context, struct{}, *SagaCall[In], Signal) error
	if undo != nil {
		withDatabase = func(ctx context.Context, _ struct{}, call *SagaCall[In], s Signal) error {
			return undo(ctx, call, s)
		}
	}
	delivery := functions[In, struct{}, struct{}]{isExternal: true, givenDo: undo}
	return addWait(saga, nil, branch, delivery, withDatabase)
}

// addWait serves the undo as a delivery with the wait's name, because the node calls it as one.
func addWait[In, Signal, T any](
	saga *Saga[In], database *Database[T], branch Branch, delivery functions[In, struct{}, T],
	undo func(context.Context, T, *SagaCall[In], Signal) error,
) Output[In, Signal] {
	output := newBranchOutput[Signal](saga, branch)
	if undo != nil {
		delivery.do = func(ctx context.Context, db T, call *SagaCall[In]) (struct{}, error) {
			signal, _ := output.Get(call)
			return struct{}{}, undo(ctx, db, call, signal)
		}
	}
	needs := []Need{output}
	_, served := delivery.prepare(saga, database, &branch, Wait, needs)
	saga.addWaitWithUndo(branch, needs, served)
	return output
}

func (d *declaration) addWaitWithUndo(branch Branch, needs []Need, served function) {
	isSet := func(field any) bool { return !reflect.ValueOf(field).IsZero() }
	own := []any{branch.Resource, branch.Do, branch.Undo, branch.ForEach}
	if slices.ContainsFunc(own, isSet) || cmp.Or(branch.Kind, Wait) != Wait {
		d.mistake("`%s` is a wait whose undo is a function, so it has no Resource, calls, "+
			"ForEach or other Kind", branch.Name)
	}
	route := d.routeOf(d.config.Name, d.config.Version, branch.Name)
	branch.Resource, branch.Kind = d.resource(), Wait
	branch.Undo = Call{Route: Template(route), Body: d.bodyOf(branch, needs)}
	if branch.Timeout != 0 {
		d.mistake("limit the wait `%s` with Within, and its undo with UndoTimeout", branch.Name)
	}
	if d.isInWorkers() {
		served.concurrency = branch.Concurrency
		// The timeouts are those of an undo. The body has the output already.
		d.adaptToWorkers(&branch, function{hasUndo: true})
	}
	d.add(branch)
	d.functions[branch.Name] = served
}

func (d *declaration) checkUndoOfWait(branch Branch) {
	if branch.Kind == Wait && branch.ID == "" && !reflect.ValueOf(branch.Undo).IsZero() {
		d.mistake("the wait `%s` has an undo, which runs once for each id of a signal: "+
			"give it an ID, such as \"data.charge\"", branch.Name)
	}
}
