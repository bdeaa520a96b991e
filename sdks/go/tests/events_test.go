package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"handfast"
)

func streamOf(ctx context.Context, stream string) (events []handfast.Event) {
	for event, err := range hf.ReadStream(ctx, stream, 0) {
		events = append(events, must(event, err))
	}
	return events
}

func appendTo(stream string, data ...any) (request handfast.Append) {
	for _, one := range data {
		event := handfast.NewEvent{Stream: stream, Type: "Changed", Data: one}
		request.Events = append(request.Events, event)
	}
	return request
}

func TestAStaleVersionAppendsNothing(t *testing.T) {
	ctx, stream := t.Context(), rand.Text()
	request := appendTo(stream, "{{input.text}}")
	request.Expect = handfast.ExpectVersion(0)
	check(t, must(hf.Append(ctx, request)).Versions[stream] == 1)
	_, err := hf.Append(ctx, request)
	check(t, errors.Is(err, handfast.ErrEventsConflict), err)

	block := func(ctx context.Context, db *sql.Tx, tx *handfast.Tx) error {
		must(db.Exec(insert(stream, 1)))
		return tx.Append(ctx, request)
	}
	_, err = postgres.inSession(ctx, stream+"-stale", block)
	check(t, errors.Is(err, handfast.ErrEventsConflict) && is[*handfast.AbortedError](err), err)
	request.Expect = handfast.ExpectVersion(1)
	must(postgres.inSession(ctx, stream, block))
	postgres.expect(t, stream, "committed", 1)

	events := streamOf(ctx, stream)
	check(t, len(events) == 2, events)
	for _, event := range events {
		var text string
		check(t, event.Decode(&text) == nil && text == "{{input.text}}", event)
	}
}

func TestTheAppendsOfABlockKeepTheirOrder(t *testing.T) {
	stream := rand.Text()
	block := func(ctx context.Context, db *sql.Tx, tx *handfast.Tx) error {
		first := appendTo(stream, 1)
		first.Expect = handfast.ExpectNone
		must(0, tx.Append(ctx, first))
		must(db.Exec("SAVEPOINT undone"))
		must(0, tx.Append(ctx, appendTo(stream, 0)))
		must(db.Exec("ROLLBACK TO SAVEPOINT undone"))
		for number := 2; number <= 6; number++ {
			must(0, tx.Append(ctx, appendTo(stream, number)))
		}
		return nil
	}
	_, err := postgres.inSession(t.Context(), stream, block)
	check(t, err == nil, err)
	postgres.expect(t, stream, "committed")
	var order string
	for _, event := range streamOf(t.Context(), stream) {
		order += string(event.Data)
	}
	check(t, order == "123456", order)
}

func TestEachRunOfASagaAppendsAnEventOfItsOwn(t *testing.T) {
	type input struct {
		Seat string `json:"seat"`
	}
	name := rand.Text()
	saga := handfast.NewSaga[input](handfast.SagaConfig{Name: name, Version: 1})
	handfast.WorkerStep(saga, handfast.Branch{Name: "pay", Compensation: "none"},
		func(_ context.Context, call *handfast.SagaCall[input]) (string, error) {
			return call.GID, nil
		}, nil)
	handfast.AddBranch[any](saga, handfast.Branch{
		Name: "record", Resource: "events",
		Events: appendTo("seat-{{input.seat}}", handfast.Template("{{pay}}")).Events,
	})
	node.Worker(t, handfast.WorkerConfig{}, saga)
	for _, gid := range []string{name + "-1", name + "-2"} {
		must(saga.Run(t.Context(), hf, gid, input{name}))
		must(node.Settle(t.Context(), gid))
	}
	events := streamOf(t.Context(), "seat-"+name)
	check(t, len(events) == 2 && string(events[1].Data) == `"`+name+`-2"`, events)
}

func TestAParticipantWorksOnceAndContinuesTheChain(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, name string) {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		participant := s.Participant(hf, name)
		retry := handfast.GroupRetry{First: time.Millisecond}
		must(0, participant.CreateGroup(ctx, handfast.GroupSettings{Prefix: name, Retry: retry}))
		must(hf.Append(ctx, appendTo(name, 1)))
		attempts := 0
		handler := func(_ context.Context, db *sql.Tx, _ handfast.Event) ([]handfast.Emit, error) {
			attempts++
			must(db.Exec(insert(name, attempts)))
			switch attempts {
			case 1:
				panic(errOwn)
			case 2:
				return nil, handfast.Refuse("no")
			}
			return []handfast.Emit{{Stream: "paid-" + name, Type: "Paid", Data: attempts}}, nil
		}
		ended := make(chan error)
		quiet := handfast.ConsumerConfig{Logger: slog.New(slog.DiscardHandler)}
		go func() { ended <- participant.Run(ctx, quiet, handler) }()
		for _, err := range hf.FollowEvents(ctx, handfast.EventFilter{Stream: "paid-" + name}, 0) {
			check(t, err == nil, err)
			break
		}
		stop()
		check(t, <-ended == nil)

		cause := streamOf(t.Context(), name)[0]
		must(0, participant.Handle(t.Context(), cause, handler))
		paid := streamOf(t.Context(), "paid-"+name)
		check(t, len(paid) == 1 && strings.Count(string(paid[0].Metadata), cause.ID) == 2, paid)
		check(t, slices.Equal(s.balances(name), []int{3}), s.balances(name))
	})
}

func TestAParticipantWaitsForItsDatabase(t *testing.T) {
	name := rand.Text()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	var refusalsLeft atomic.Int32
	refuse := stdlib.OptionBeforeConnect(func(context.Context, *pgx.ConnConfig) error {
		if refusalsLeft.Add(-1) >= 0 {
			return errOwn
		}
		return nil
	})
	pool := stdlib.OpenDB(*must(pgx.ParseConfig(postgres.source)), refuse)
	defer pool.Close()
	pool.SetMaxIdleConns(0)
	participant := handfast.SQL(pool).Participant(hf, name)
	// One failure would park the key.
	settings := handfast.GroupSettings{Prefix: name, Retry: handfast.GroupRetry{Attempts: 1}}
	must(0, participant.CreateGroup(ctx, settings))
	must(hf.Append(ctx, appendTo(name, 1, 2)))
	var seen []int64
	handler := func(_ context.Context, _ *sql.Tx, event handfast.Event) ([]handfast.Emit, error) {
		if seen = append(seen, event.Version); event.Version == 1 {
			refusalsLeft.Store(4)
		} else {
			stop()
		}
		return nil, nil
	}
	quiet := handfast.ConsumerConfig{Logger: slog.New(slog.DiscardHandler)}
	must(0, participant.Run(ctx, quiet, handler))
	check(t, slices.Equal(seen, []int64{1, 2}), seen)
}

func TestAConsumerSaysOnceThatItWaitsForTheNode(t *testing.T) {
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	requests := 0
	busy := roundTripper(func(*http.Request) (*http.Response, error) {
		if requests++; requests == 3 {
			stop()
		}
		return busyForLong(), nil
	})
	client := must(handfast.New(handfast.Config{URL: node.URL, Transport: busy}))
	var logged strings.Builder
	config := handfast.ConsumerConfig{Logger: slog.New(slog.NewTextHandler(&logged, nil))}
	must(0, client.Group("billing").Run(ctx, config, nil))
	check(t, strings.Count(logged.String(), "waits for the node") == 1, logged.String())
}

func TestAGroupDeliversEachEventUntilItIsHandled(t *testing.T) {
	name := rand.Text()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	must(0, hf.Group(name).Create(ctx, handfast.GroupSettings{Prefix: name, KeyTag: "seat:"}))
	must(hf.Append(ctx, appendTo(name, 1, 2, 3)))
	var seen []int64
	handle := func(_ context.Context, event handfast.Event) error {
		if seen = append(seen, event.Version); event.Version == 3 {
			stop()
		}
		return nil
	}
	must(0, hf.Group(name).Run(ctx, handfast.ConsumerConfig{Batch: 2}, handle))
	check(t, slices.Equal(seen, []int64{1, 2, 3}), seen)
}

func TestACancelledConsumerGivesItsEventsBackWithoutAFailure(t *testing.T) {
	name := rand.Text()
	group := hf.Group(name)
	// One failure would park the key, and the lease outlasts the test.
	settings := handfast.GroupSettings{Prefix: name, Retry: handfast.GroupRetry{Attempts: 1}}
	config := handfast.ConsumerConfig{Grace: -1, Lease: 10 * time.Minute}
	config.Logger = slog.New(slog.DiscardHandler)
	must(0, group.Create(t.Context(), settings))
	must(hf.Append(t.Context(), appendTo(name, 1)))
	var causes []error
	for range 2 {
		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		must(0, group.Run(ctx, config, func(ctx context.Context, _ handfast.Event) error {
			stop()
			<-ctx.Done()
			causes = append(causes, context.Cause(ctx))
			return ctx.Err()
		}))
		stop()
	}
	check(t, len(causes) == 2 && causes[0] == handfast.ErrWorkerStopped, causes)
}

func TestANewVersionOfAReadModelTakesOver(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, stream string) {
		ctx, name := t.Context(), "m"+strings.ToLower(stream)
		isBroken := false
		catchUp := func(version int) error {
			table := fmt.Sprintf("%s__v%d", name, version)
			model := must(s.ReadModel(hf, handfast.ReadModelConfig{
				Name: name, Filter: handfast.EventFilter{Stream: stream}, Version: version,
				Tables: []string{name}, Create: []string{"CREATE TABLE " + table + " (n int)"},
			}, func(_ context.Context, db *sql.Tx, event handfast.Event) error {
				const format = "INSERT INTO %s VALUES (%s * %d)"
				must(db.Exec(fmt.Sprintf(format, table, event.Data, version)))
				if isBroken {
					panic(errOwn)
				}
				return nil
			}))
			_, err := model.CatchUp(ctx)
			return err
		}
		sum := func() (sum int) {
			must(0, s.pool.QueryRow("SELECT sum(n) FROM "+name).Scan(&sum))
			return sum
		}
		must(hf.Append(ctx, appendTo(stream, 1, 2)))
		must(hf.Append(ctx, appendTo(stream+"-other", 100)))
		must(0, catchUp(1))
		isBroken = true
		check(t, catchUp(10) != nil && sum() == 3, sum())
		isBroken = false
		check(t, catchUp(10) == nil && sum() == 30, sum())
		check(t, errors.Is(catchUp(1), handfast.ErrReadModelReplaced))
	})
}
