package handfast

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"reflect"

	"handfast/internal/transport"
	"handfast/internal/wire"
)

// ErrLater is returned, unwrapped, by work that has only stored a job. That commits, the call gets
// 202, and it counts as not done until [Database.Finish].
var ErrLater = errors.New("handfast: the result comes later")

type refusal struct{ body any }

func (*refusal) Error() string { return "handfast: the call is refused" }

// Refuse returns the error with which work refuses a call for business reasons. Its changes are
// rolled back, and the transaction's caller gets the body as JSON in [AbortedError].
func Refuse(body any) error { return &refusal{body} }

// Work is what a service does for a call, in a local transaction that it must not end. Its output
// is sent as JSON, unless it is nil. After a panic, or an error that is no refusal, nothing of it
// remains, and the node calls again.
type Work[T any] func(ctx context.Context, db T, call *ServiceCall) (output any, err error)

// Handler serves a step, an undo, a part of a reservation or a delivery. It runs work once for each
// call, however often that arrives, and never runs a do after its undo.
// The database needs the tables of [Database.Install].
func (d *Database[T]) Handler(service *Service, work Work[T]) http.Handler {
	return d.handler(service, false, work)
}

// FencedHandler is [Database.Handler] for a branch with a Fence. It refuses a do or try whose token
// is older than one that the database has seen.
func (d *Database[T]) FencedHandler(service *Service, work Work[T]) http.Handler {
	return d.handler(service, true, work)
}

func (d *Database[T]) handler(service *Service, isFenced bool, work Work[T]) http.Handler {
	return service.accept(func(call *ServiceCall) (_ settled, err error) {
		if call.Kind == "ask" {
			return settled{}, badCall("the call is `ask`, and the route is that of a step")
		}
		var fence Fence
		if isFenced && (call.Kind == "do" || call.Kind == "try") {
			if fence, err = parseFence(call.Request.Header.Get("Handfast-Fence")); err != nil {
				return settled{}, err
			}
		}
		return d.settleWork(call.Request.Context(), call, fence, work.hooked())
	})
}

func (d *Database[T]) settleWork(
	ctx context.Context, call *ServiceCall, fence Fence, work Work[T],
) (settled, error) {
	return d.settle(ctx, call, func(l *local[T], _ []byte) ([]byte, error) {
		// Behind the barrier, so that a repeated call gets its answer whoever holds the lock.
		if fence != (Fence{}) {
			if err := l.enterFence(ctx, fence); err != nil {
				return nil, err
			}
		}
		var output any
		err := l.use(ctx, func(ctx context.Context, db T) (err error) {
			output, err = work(ctx, db, call)
			return err
		})
		if err != nil || output == nil {
			return nil, err
		}
		if err := checkOutput(output); err != nil {
			return nil, err
		}
		return plainJSON(output)
	})
}

// checkOutput finds a verdict or an error in the place of an output, where it would count as done.
func checkOutput(output any) error {
	err, _ := output.(error)
	if _, isRefusal := err.(*refusal); isRefusal || err == ErrLater {
		return mistake("ErrLater and Refuse are no outputs: return Refuse as the error, and " +
			"ErrLater as that of a Handler. A saga's function cannot answer later: use a wait")
	}
	value := reflect.ValueOf(err)
	if err != nil && (value.Kind() != reflect.Pointer || !value.IsNil()) {
		return mistake("the output is an error of type %T: return it as the second result", err)
	}
	if hasErrorItem(reflect.ValueOf(output)) {
		return mistake("the output has an error among its items: return errors.Join of them as " +
			"the second result")
	}
	return nil
}

// hasErrorItem reports whether the value is a slice or map of errors that are not all nil.
func hasErrorItem(items reflect.Value) bool {
	isCollection := items.Kind() == reflect.Slice || items.Kind() == reflect.Map
	if !isCollection || items.Type().Elem() != reflect.TypeFor[error]() {
		return false
	}
	for _, item := range items.Seq2() {
		if !item.IsNil() {
			return true
		}
	}
	return false
}

// AskHandler serves the Ask of [Database.Outbox], on the same database.
func (d *Database[T]) AskHandler(service *Service) http.Handler {
	return service.accept(func(call *ServiceCall) (settled, error) {
		if call.Kind != "ask" {
			return settled{}, badCall("the call is `%s`, and not `ask`", call.Kind)
		}
		call.Branch = localBranch
		return d.settle(call.Request.Context(), call, nil)
	})
}

// Finish does the work of a call whose handler has returned [ErrLater], commits, and replies to the
// node. The work runs once, and not after its undo. Repeat Finish until it returns nil. If the
// reply is too late, the step's undo follows.
func (d *Database[T]) Finish(
	ctx context.Context, client *Client, call *ServiceCall, work Work[T],
) error {
	if call.Kind != "do" && call.Kind != "undo" {
		return mistake("only a do or an undo can be answered later")
	}
	result, err := d.settleWork(ctx, call, Fence{}, work)
	if err != nil || result.verdict == late || result.verdict == accepted {
		return err
	}
	reply := wire.SendReply{Branch: call.Branch, Op: call.Kind, Result: "done"}
	if call.Kind == "do" {
		reply.Output = result.answer
	}
	if result.verdict != done && result.verdict != empty {
		reason := []rune(cmp.Or(string(result.answer), string(result.verdict)))
		reply.Result, reply.Reason = "refused", string(reason[:min(len(reason), 256)])
	}
	ctx = transport.KeepRetrying(ctx)
	err = client.send(ctx, "POST", pathOf(call.GID)+":reply", reply, &Receipt{})
	if errors.Is(err, ErrTooLate) {
		return nil
	}
	return err
}
