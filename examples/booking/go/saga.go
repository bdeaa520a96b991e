package main

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"handfast"
)

type bookingInput struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Seat     string `json:"seat"`
	Card     string `json:"card"`
}

// payment is the provider's report of a bank transfer.
type payment struct {
	Charge string `json:"charge"`
}

type bookingCall = handfast.SagaCall[bookingInput]

// declareSaga is for both programs: the application starts runs, and the worker runs the functions.
func declareSaga(
	database *handfast.Database[pgx.Tx], provider cardProvider,
) *handfast.Saga[bookingInput] {
	saga := handfast.NewSaga[bookingInput](handfast.SagaConfig{
		Name:    "booking",
		Version: 1,
		// One run at a time has the seat, so nobody pays for a seat that another customer gets.
		Locks:        []handfast.Template{"seat/{{input.seat}}"},
		Labels:       map[string]handfast.Template{"customer": "{{input.customer}}"},
		Deadline:     24 * time.Hour,
		ReleaseLocks: "before_deliveries",
	})

	quoting := handfast.Branch{Name: "quote", Compensation: "easy"}
	quoted := handfast.TransactionStep(saga, database, quoting, quote, nil)

	charge := func(ctx context.Context, call *bookingCall) (string, error) {
		price, _ := quoted.Get(call)
		id, err := provider.charge(ctx, call.Key, call.Input.Card, price)
		if errors.Is(err, errDeclined) {
			return "", handfast.Refuse("card declined")
		}
		return id, err
	}
	// By the key, because the charge's id is unknown if the provider's response was lost.
	refund := func(ctx context.Context, call *bookingCall, _ *string) error {
		return provider.refund(ctx, call.Key)
	}
	charging := handfast.Branch{Name: "charge", If: "input.card != 'transfer'"}
	charged := handfast.WorkerStep(saga, charging, charge, refund, quoted)

	// It gets each transfer that buys no ticket: a late one, a second one, or that of an abort.
	refundTransfer := func(ctx context.Context, _ *bookingCall, transfer payment) error {
		return provider.refundTransfer(ctx, transfer.Charge)
	}
	paid := handfast.WorkerWaitWithUndo(saga, handfast.Branch{
		Name: "paid", If: "input.card == 'transfer'",
		Signal: "payment", Within: 15 * time.Minute, ID: "data.charge",
	}, refundTransfer)

	issue := func(ctx context.Context, db pgx.Tx, call *bookingCall) (any, error) {
		chargeID, _ := charged.Get(call)
		if transfer, ok := paid.Get(call); ok {
			chargeID = transfer.Charge
		}
		_, err := db.Exec(ctx, "INSERT INTO tickets (booking, seat, charge) VALUES ($1, $2, $3)",
			call.Input.ID, call.Input.Seat, chargeID)
		return nil, err
	}
	issuing := handfast.Branch{Name: "issue", Retry: handfast.Retry{Attempts: 3}}
	handfast.TransactionStep(saga, database, issuing, issue, revoke, charged, paid)

	handfast.AddBranch[any](saga, handfast.Branch{
		Name: "record", Kind: handfast.Deliver, Resource: "events",
		Message: handfast.Message{
			Type: "TicketIssued",
			To:   "booking-{{input.id}}",
			Data: map[string]handfast.Template{
				"booking":  "{{input.id}}",
				"seat":     "{{input.seat}}",
				"customer": "{{input.customer}}",
			},
		},
	})
	handfast.Delivery(saga, database, handfast.Branch{Name: "confirm"}, confirm)
	handfast.Delivery(saga, database, handfast.Branch{Name: "reject", When: "aborted"}, reject)
	return saga
}

func quote(ctx context.Context, db pgx.Tx, call *bookingCall) (price int, err error) {
	var isTaken bool
	err = db.QueryRow(ctx, `SELECT price, EXISTS (SELECT FROM tickets WHERE seat = seats.id)
		FROM seats WHERE id = $1`, call.Input.Seat).Scan(&price, &isTaken)
	if isTaken {
		return 0, handfast.Refuse("seat taken")
	}
	return price, err
}

func revoke(ctx context.Context, db pgx.Tx, call *bookingCall, _ any) error {
	_, err := db.Exec(ctx, "DELETE FROM tickets WHERE booking = $1", call.Input.ID)
	return err
}

func confirm(ctx context.Context, db pgx.Tx, call *bookingCall) error {
	_, err := db.Exec(ctx, "UPDATE bookings SET status = 'confirmed', reason = NULL WHERE id = $1",
		call.Input.ID)
	return err
}

func reject(ctx context.Context, db pgx.Tx, call *bookingCall) error {
	// Only a refusal has a body.
	var reason string
	if json.Unmarshal(call.Reason.Body, &reason) != nil || reason == "" {
		reason = call.Reason.Code
	}
	_, err := db.Exec(ctx, `UPDATE bookings SET status = 'rejected',
		reason = CASE status WHEN 'cancelling' THEN 'cancelled' ELSE $2 END WHERE id = $1`,
		call.Input.ID, reason)
	return err
}
