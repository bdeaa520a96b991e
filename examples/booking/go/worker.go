package main

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"handfast"
)

// work runs the saga's functions, and keeps the read model. If one of the two ends, both do.
func (o *office) work(ctx context.Context) error {
	freeSeats, err := o.database.ReadModel(o.hf, handfast.ReadModelConfig{
		Name:   "free_seats",
		Filter: handfast.EventFilter{Types: []string{"TicketIssued"}},
	}, countTicket)
	if err != nil {
		return err
	}
	worker := o.hf.Worker(handfast.WorkerConfig{Concurrency: 8}, o.saga)

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error)
	go func() { ended <- freeSeats.Run(ctx) }()
	go func() { ended <- worker.Run(ctx) }()
	err = <-ended
	stop()
	return errors.Join(err, <-ended)
}

func countTicket(ctx context.Context, db pgx.Tx, event handfast.Event) error {
	var ticket struct{ Seat string }
	if err := event.Decode(&ticket); err != nil {
		return err
	}
	_, err := db.Exec(ctx, `UPDATE free_seats SET free = free - 1
		WHERE section = (SELECT section FROM seats WHERE id = $1)`, ticket.Seat)
	return err
}
