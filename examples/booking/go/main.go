// A ticket office. `booking app` serves its HTTP API, and `booking worker` runs its saga.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"handfast"
	"handfast/handfastpgx"
)

// office has what both programs need.
type office struct {
	hf       *handfast.Client
	pool     *pgxpool.Pool
	database *handfast.Database[pgx.Tx]
	saga     *handfast.Saga[bookingInput]
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	if len(args) != 1 || (args[0] != "app" && args[0] != "worker") {
		return errors.New("usage: booking app | worker")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	hf, err := handfast.New(handfast.Config{
		URL: os.Getenv("HANDFAST_SERVER"), FailFast: true,
	})
	if err != nil {
		return err
	}
	defer hf.Close()
	pool, err := pgxpool.New(ctx, os.Getenv("BOOKING_DATABASE"))
	if err != nil {
		return err
	}
	defer pool.Close()
	o := &office{hf: hf, pool: pool, database: handfastpgx.New(pool)}
	o.saga = declareSaga(o.database, cardProvider{url: os.Getenv("BOOKING_PROVIDER")})
	if args[0] == "app" {
		return o.serve(ctx, "127.0.0.1:"+os.Getenv("BOOKING_PORT"))
	}
	return o.work(ctx)
}
