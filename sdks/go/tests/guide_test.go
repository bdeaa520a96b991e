// The guide quotes these tests, in its pages on testing and on versions.

package tests

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"handfast"
	"handfast/handfasttest"
)

type seatRequest struct{}

type seatCall = handfast.SagaCall[seatRequest]

type fakeProvider struct {
	mutex         sync.Mutex
	charges       map[string]bool // by idempotency key
	insured       sync.Map
	lostResponses int
}

func newFakeProvider() *fakeProvider { return &fakeProvider{charges: map[string]bool{}} }

func (p *fakeProvider) charge(_ context.Context, call *seatCall) (any, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.charges[call.Key] = true
	if p.lostResponses > 0 {
		p.lostResponses--
		return nil, errors.New("the response is lost")
	}
	return nil, nil
}

func (p *fakeProvider) refund(_ context.Context, call *seatCall, _ *any) error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	delete(p.charges, call.Key)
	return nil
}

func (p *fakeProvider) chargeCount() int {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return len(p.charges)
}

func (p *fakeProvider) insure(_ context.Context, call *seatCall) error {
	p.insured.Store(call.GID, true)
	return nil
}

func declareBooking(version int, provider *fakeProvider) *handfast.Saga[seatRequest] {
	booking := handfast.NewSaga[seatRequest](handfast.SagaConfig{
		Name: "booking", Version: version, Deadline: 24 * time.Hour,
	})
	handfast.WorkerStep(booking, handfast.Branch{Name: "charge"}, provider.charge, provider.refund)
	handfast.AddBranch[any](booking, handfast.Branch{
		Name: "confirmed", Kind: handfast.Wait, Signal: "confirmed", Within: 30 * time.Minute,
	})
	if version >= 2 {
		handfast.WorkerDelivery(booking, handfast.Branch{Name: "insure"}, provider.insure)
	}
	return booking
}

func TestAnUnconfirmedBookingIsRefunded(t *testing.T) {
	provider := newFakeProvider()
	provider.lostResponses = 2
	booking := declareBooking(1, provider)
	node := handfasttest.Start(t, handfasttest.Config{})
	node.Worker(t, handfast.WorkerConfig{}, booking)

	if _, err := booking.Start(t.Context(), node.Client, "booking-1", seatRequest{}); err != nil {
		t.Fatal(err)
	}
	if state, err := node.FastForward(t.Context(), "booking-1"); state != "aborted" {
		t.Fatal(state, err)
	}
	if provider.lostResponses != 0 || provider.chargeCount() != 0 {
		t.Fatal("the card was not charged, or not refunded")
	}
}

func TestEachRunKeepsItsVersion(t *testing.T) {
	node := handfasttest.Start(t, handfasttest.Config{})
	hf, ctx, provider := node.Client, t.Context(), newFakeProvider()
	first := declareBooking(1, provider)
	second := declareBooking(2, provider)
	mondayWorker := hf.Worker(handfast.WorkerConfig{}, first)
	check(t, mondayWorker.Start(ctx) == nil)
	must(first.Start(ctx, hf, "monday", seatRequest{}))
	check(t, mondayWorker.Stop(ctx) == nil)

	tuesdayWorker := hf.Worker(handfast.WorkerConfig{}, first, second)
	check(t, tuesdayWorker.Start(ctx) == nil)
	must(second.Start(ctx, hf, "tuesday", seatRequest{}))
	for _, gid := range []string{"monday", "tuesday"} {
		must(hf.Signal(ctx, gid, "confirmed", nil))
		check(t, must(node.Settle(ctx, gid)) == "committed")
		_, isInsured := provider.insured.Load(gid)
		check(t, isInsured == (gid == "tuesday"))
	}
	check(t, tuesdayWorker.Stop(ctx) == nil)
}

func TestTheOptionsInTheGuidesTables(t *testing.T) {
	provider := newFakeProvider()
	child := handfast.NewSaga[seatRequest](handfast.SagaConfig{
		Name: "post-tickets", Version: 1,
	})
	handfast.WorkerStep(child, handfast.Branch{Name: "post"}, provider.charge, provider.refund)
	saga := handfast.NewSaga[seatRequest](handfast.SagaConfig{
		Name: "evening", Version: 1,
	})
	retry := handfast.Retry{
		Attempts: 8, Within: time.Hour, First: 2 * time.Second, Cap: time.Minute,
	}
	for _, step := range []handfast.Branch{
		{Name: "seat", Retry: retry},
		{Name: "parking", After: []string{}, Timeout: time.Minute},
		{Name: "charge", After: []string{"seat", "parking"}},
	} {
		handfast.WorkerStep(saga, step, provider.charge, provider.refund)
	}
	run := handfast.SagaRun{Name: "post-tickets", GID: "post-{{gid}}", Input: seatRequest{}}
	handfast.AddBranch[any](saga, handfast.StartBranch("post", run))

	node := handfasttest.Start(t, handfasttest.Config{})
	node.Worker(t, handfast.WorkerConfig{}, child, saga)
	must(saga.Start(t.Context(), node.Client, "evening-1", seatRequest{}))
	for _, gid := range []string{"evening-1", "post-evening-1"} {
		check(t, must(node.Settle(t.Context(), gid)) == "committed")
	}
}
