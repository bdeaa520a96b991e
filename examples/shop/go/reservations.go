package main

import (
	"context"
	"errors"
	"time"

	"gorm.io/gorm"

	"handfast"
)

type sagaCall = handfast.SagaCall[NewOrder]

// declareReservation returns a saga that holds books until the customer confirms the order.
// Version 1 charges the card after the confirmation, and version 2 before it.
func (s *shop) declareReservation(version int) *handfast.Saga[NewOrder] {
	saga := handfast.NewSaga[NewOrder](handfast.SagaConfig{
		Name: "reservation", Version: version, Resource: "shop", Deadline: 48 * time.Hour,
		OnExhausted: "pause",
	})
	held := handfast.TransactionStep(saga, s.stock, handfast.Branch{Name: "hold"}, hold, release)

	first := handfast.Branch{
		Name: "confirmed", Kind: handfast.Wait, Signal: "confirmed", Within: 24 * time.Hour,
	}
	second := payment(handfast.Template("{{input.card}}"), handfast.Template("{{hold}}"))
	if version > 1 {
		first, second = second, first
	}
	handfast.AddBranch[any](saga, first)
	handfast.AddBranch[any](saga, second)

	handfast.Delivery(saga, s.orders, handfast.Branch{Name: "record"},
		func(_ context.Context, orders *gorm.DB, call *sagaCall) error {
			total, _ := held.Get(call)
			return record(orders, call.Input, total)
		}, held)
	handfast.AddBranch[any](saga, receipt(handfast.Template("{{input.id}}")))
	return saga
}

func hold(_ context.Context, stock *gorm.DB, call *sagaCall) (int, error) {
	total, err := take(stock, call.Input)
	if errors.Is(err, errNotInStock) {
		return 0, handfast.Refuse(err.Error())
	}
	return total, err
}

func release(_ context.Context, stock *gorm.DB, call *sagaCall, _ int) error {
	count := gorm.Expr("count + ?", call.Input.Count)
	return stock.Model(&Item{Name: call.Input.Item}).Update("count", count).Error
}

func (s *shop) reserve(ctx context.Context, order NewOrder) error {
	_, err := s.reservation.Start(ctx, s.hf, "order-"+order.ID, order)
	return err
}

func (s *shop) confirm(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// If it is too late, the outcome says more.
	_, err := s.hf.Signal(ctx, "order-"+id, "confirmed", nil)
	if err == nil || errors.Is(err, handfast.ErrTooLate) {
		_, err = s.hf.Wait(ctx, "order-"+id)
	}
	return err
}
