// The guide quotes these tests, in its page on versions.

package tests

import (
	"context"
	"testing"

	"handfast"
	"handfast/handfasttest"
)

type ticketV1 struct {
	Seat string `json:"seat"`
}

type ticket struct {
	Seat    string `json:"seat"`
	Voucher string `json:"voucher,omitempty"`
}

func declareTicket[In any](version int) *handfast.Saga[In] {
	saga := handfast.NewSaga[In](handfast.SagaConfig{
		Name: "ticket", Version: version,
	})
	handfast.WorkerDelivery(saga, handfast.Branch{Name: "print"},
		func(context.Context, *handfast.SagaCall[In]) error { return nil })
	return saga
}

func declareEvening(version, ticketVersion int) *handfast.Saga[seatRequest] {
	saga := handfast.NewSaga[seatRequest](handfast.SagaConfig{
		Name: "evening", Version: version,
	})
	run := handfast.SagaRun{
		Name: "ticket", Version: ticketVersion, GID: "ticket-{{gid}}", Input: ticketV1{Seat: "A1"},
	}
	handfast.AddBranch[any](saga, handfast.StartBranch("ticket", run))
	return saga
}

func TestAnOldVersionKeepsItsOwnInputType(t *testing.T) {
	node := handfasttest.Start(t, handfasttest.Config{})
	node.Worker(t, quietWorker, declareTicket[ticketV1](1))
	sharing := node.Client.Worker(quietWorker, declareTicket[ticket](1), declareTicket[ticket](2))
	expectMistake(t, sharing.Start(t.Context()), "ticket@1", "copy of the input type")

	first, second := declareTicket[ticketV1](1), declareTicket[ticket](2)
	node.Worker(t, quietWorker, first, second)
	must(first.Run(t.Context(), node.Client, "monday", ticketV1{Seat: "A1"}))
	must(second.Run(t.Context(), node.Client, "tuesday", ticket{Seat: "A2", Voucher: "spring"}))
}

func TestAnOldParentKeepsStartingItsOldChild(t *testing.T) {
	node := handfasttest.Start(t, handfasttest.Config{})
	hf, ctx := node.Client, t.Context()
	node.Worker(t, quietWorker, declareTicket[ticketV1](1), declareTicket[ticket](2))
	node.Worker(t, quietWorker, declareEvening(1, 1))
	changed := hf.Worker(quietWorker, declareEvening(1, 2))
	expectMistake(t, changed.Start(ctx), "evening@1", "same versions of other sagas")

	first, second := declareEvening(1, 1), declareEvening(2, 2)
	node.Worker(t, quietWorker, first, second)
	for child, parent := range map[string]*handfast.Saga[seatRequest]{
		"ticket@1": first, "ticket@2": second,
	} {
		gid := must(parent.Start(ctx, hf, "of-"+child[len("ticket@"):], seatRequest{}))
		check(t, must(node.Settle(ctx, gid)) == "committed")
		var started []string
		for run, err := range hf.ListRuns(ctx, handfast.RunFilter{Saga: child}) {
			started = append(started, must(run, err).GID)
		}
		check(t, len(started) == 1 && started[0] == "ticket-"+gid, child, started)
	}
}
