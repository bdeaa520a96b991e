package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"handfast"
)

type branch = handfast.Branch

var (
	quietWorker = handfast.WorkerConfig{Logger: slog.New(slog.DiscardHandler)}
	once        = handfast.Retry{Attempts: 1}
)

func workerSaga() (saga *handfast.Saga[order], name string) {
	name = rand.Text()
	return handfast.NewSaga[order](handfast.SagaConfig{Name: name, Version: 1}), name
}

func returning[Out any](output Out) func(context.Context, *orderCall) (Out, error) {
	return func(context.Context, *orderCall) (Out, error) { return output, nil }
}

// logLines receives each line of a log.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func loggedWorker() (handfast.WorkerConfig, logLines) {
	lines := make(logLines, 1000)
	return handfast.WorkerConfig{Logger: slog.New(slog.NewTextHandler(lines, nil))}, lines
}

// await skips the lines before the first that has this text.
func (l logLines) await(text string) string {
	for line := range l {
		if strings.Contains(line, text) {
			return line
		}
	}
	panic("the log has ended without: " + text)
}

func TestTheCallerAndLaterFunctionsGetTypedOutputs(t *testing.T) {
	saga, name := workerSaga()
	each := handfast.WorkerStep(saga,
		branch{Name: "each", ForEach: "input.Lines", Compensation: "none"},
		func(_ context.Context, call *orderCall) (line string, _ error) {
			err := call.Item(&line)
			return line + "!", err
		}, nil)
	large := handfast.WorkerStep(saga, branch{Name: "large", Compensation: "none"},
		returning(uint64(1<<63+1)), nil)
	none := handfast.WorkerStep(saga, branch{Name: "none", Compensation: "none"},
		returning[*int](nil), nil)
	long := handfast.WorkerStep(saga, branch{Name: "long"},
		returning(map[string]any{"text": strings.Repeat("x", 300<<10)}), nil)
	delivered := make(chan []string, 1)
	handfast.WorkerDelivery(saga, branch{Name: "b"}, func(_ context.Context, c *orderCall) error {
		lines, _ := each.List(c)
		delivered <- lines
		return nil
	}, each)
	node.Worker(t, quietWorker, saga)

	result := must(saga.Run(t.Context(), hf, name, order{[]string{"a", "b"}}))
	for _, result := range []handfast.Result{result, must(hf.Wait(t.Context(), name))} {
		check(t, slices.Equal(must(each.ListFrom(result)), []string{"a!", "b!"}))
		check(t, must(large.From(result)) == 1<<63+1)
		_, err := none.From(result)
		check(t, errors.Is(err, handfast.ErrNoOutput), err)
		_, err = long.From(result)
		check(t, err != nil && !errors.Is(err, handfast.ErrNoOutput), err)
	}
	check(t, slices.Equal(<-delivered, []string{"a!", "b!"}))
	err := hf.Cancel(t.Context(), name, "")
	check(t, errors.Is(err, handfast.ErrTooLate), err)
	err = hf.Cancel(t.Context(), name+"-other", "")
	check(t, errors.Is(err, handfast.ErrNotFound), err)
}

func TestARefusalUndoesEachStepWithItsOutput(t *testing.T) {
	saga, name := workerSaga()
	undone := make(chan string, 9)
	undo := func(_ context.Context, _ *orderCall, output *string) error {
		if output == nil {
			output = new("nil")
		}
		undone <- *output
		return nil
	}
	handfast.WorkerStep(saga, branch{Name: "with.dot"}, returning("first"), undo)
	handfast.WorkerStep(saga, branch{Name: "each", ForEach: "input.Lines"}, returning("item"), undo)
	handfast.WorkerStep(saga, branch{Name: "the.last"},
		func(context.Context, *orderCall) (string, error) {
			return "", fmt.Errorf("wrapped: %w", handfast.Refuse(map[string]int{"left": 3}))
		}, undo)
	node.Worker(t, quietWorker, saga)

	_, err := saga.Run(t.Context(), hf, name, order{[]string{"book"}})
	aborted, ok := errors.AsType[*handfast.AbortedError](err)
	check(t, ok && string(aborted.Body) == `{"left":3}`, err)
	postgres.expect(t, name, "aborted")
	close(undone)
	var outputs []string
	for output := range undone {
		outputs = append(outputs, output)
	}
	check(t, slices.Equal(outputs, []string{"nil", "item", "first"}), outputs)
}

func TestWhatDoesNotFitLeavesAWorkerNothingToUndo(t *testing.T) {
	item, itemName := workerSaga()
	handfast.WorkerStep(item, branch{Name: "a", ForEach: "input.Lines", OnExhausted: "abort"},
		func(_ context.Context, c *orderCall) (int, error) { return 0, c.Item(new(int)) },
		func(_ context.Context, c *orderCall, _ *int) error { return c.Item(new(int)) })
	output, outputName := workerSaga()
	wait := branch{Name: "wait", Kind: handfast.Wait, Signal: "go", Within: time.Hour}
	handfast.WorkerStep(output, branch{Name: "a", OnExhausted: "abort"}, returning(1),
		func(context.Context, *orderCall, *int) error { return errOwn },
		handfast.AddBranch[int](output, wait))
	node.Worker(t, quietWorker, item, output)

	mustStart(item.Start(t.Context(), hf, itemName, order{[]string{"book"}}))
	must(output.Start(t.Context(), hf, outputName, order{}))
	must(hf.Signal(t.Context(), outputName, "go", "no number"))
	for _, gid := range []string{itemName, outputName} {
		_, err := hf.Wait(t.Context(), gid)
		aborted, ok := errors.AsType[*handfast.AbortedError](err)
		check(t, ok && strings.Contains(string(aborted.Body), `"bad_input"`), err)
		postgres.expect(t, gid, "aborted")
	}
}

func TestAFailureReachesTheCallerAndTheLog(t *testing.T) {
	var absent map[string]int
	long := errors.New("\xff" + strings.Repeat("ä", 9000))
	for shown, fail := range map[string]func() error{
		"*fs.PathError: no card: open": func() error {
			_, err := os.Open("no such file")
			return fmt.Errorf("no card: %w", err)
		},
		"panic: assignment to entry in nil map": func() error { absent["a"]++; return nil },
		"error: the function has ended its":     func() error { runtime.Goexit(); return nil },
		"error: \uFFFDäää":                      func() error { return long },
	} {
		saga, name := workerSaga()
		handfast.WorkerStep(saga, branch{Name: "charge", Retry: once, OnExhausted: "abort"},
			func(context.Context, *orderCall) (int, error) { return 0, fail() }, nil)
		config, lines := loggedWorker()
		node.Worker(t, config, saga)
		_, err := saga.Run(t.Context(), hf, name, order{})
		check(t, abortsFor(err, shown) && abortsFor(err, "workers_test.go:"), shown, err)
		check(t, utf8.ValidString(err.Error()) && len(err.Error()) < 4000, err)
		line := lines.await("gid=" + name)
		check(t, strings.Contains(line, "step=charge call=do attempt=1"), line)
	}
}

func TestAFunctionSeesWhyItIsCancelled(t *testing.T) {
	for _, cause := range []error{handfast.ErrTimedOut, handfast.ErrRunAborted} {
		saga, name := workerSaga()
		step := branch{Name: "a", Retry: once, OnExhausted: "abort"}
		if cause == handfast.ErrTimedOut {
			step.Timeout, step.UndoTimeout = 300*time.Millisecond, time.Minute
		}
		seen := make(chan error, 2)
		handfast.WorkerStep(saga, step,
			func(ctx context.Context, call *orderCall) (int, error) {
				if cause == handfast.ErrRunAborted {
					must(0, hf.Cancel(t.Context(), call.GID, "no longer wanted"))
				}
				<-ctx.Done()
				seen <- context.Cause(ctx)
				return 0, ctx.Err()
			},
			func(ctx context.Context, _ *orderCall, _ *int) error {
				seen <- ctx.Err()
				return nil
			})
		node.Worker(t, quietWorker, saga)
		_, err := saga.Run(t.Context(), hf, name, order{})
		check(t, abortsFor(err, "no longer wanted") || abortsFor(err, cause.Error()), err)
		check(t, <-seen == cause && <-seen == nil, cause)
		check(t, hf.Cancel(t.Context(), name, "again") == nil)
		postgres.expect(t, name, "aborted")
	}
}

func TestOnlyATransactionTakesBackWhatACancelledFunctionReturns(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		saga, name := workerSaga()
		var began sync.WaitGroup
		began.Add(2)
		write := func(ctx context.Context, db *sql.Tx, amount int) error {
			_, err := db.ExecContext(ctx, insert(name, amount))
			return err
		}
		first := []string{"first"}
		handfast.TransactionStep(saga, s.Database, branch{Name: "first"},
			func(ctx context.Context, db *sql.Tx, _ *orderCall) (int, error) {
				return 2, write(ctx, db, 1)
			},
			func(ctx context.Context, db *sql.Tx, _ *orderCall, output int) error {
				return write(ctx, db, output)
			})
		handfast.TransactionStep(saga, s.Database, branch{Name: "inside", After: first},
			func(ctx context.Context, db *sql.Tx, _ *orderCall) (int, error) {
				err := write(ctx, db, 8)
				began.Done()
				<-ctx.Done()
				return 9, err
			},
			func(ctx context.Context, db *sql.Tx, _ *orderCall, _ int) error {
				return write(ctx, db, 9)
			})
		handfast.WorkerStep(saga, branch{Name: "outside", After: first},
			func(ctx context.Context, _ *orderCall) (int, error) {
				began.Done()
				<-ctx.Done()
				return 3, nil
			},
			func(ctx context.Context, _ *orderCall, output *int) error {
				_, err := s.pool.ExecContext(ctx, insert(name, *output))
				return err
			})
		handfast.Delivery(saga, s.Database, branch{Name: "sorry", When: "aborted"},
			func(ctx context.Context, db *sql.Tx, _ *orderCall) error { return write(ctx, db, 4) })
		node.Worker(t, quietWorker, saga)
		must(saga.Start(t.Context(), hf, name, order{}))
		began.Wait()
		must(0, hf.Cancel(t.Context(), name, ""))
		s.expect(t, name, "aborted", 1, 2, 3, 4)
	})
}

func TestWorkersThatStartTogetherInstallTheBarrier(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, _ string) {
		must(s.pool.Exec("DROP TABLE handfast_barrier, handfast_fence"))
		saga, name := workerSaga()
		handfast.TransactionStep(saga, s.Database, branch{Name: "a"},
			func(_ context.Context, db *sql.Tx, _ *orderCall) (int, error) {
				must(db.Exec(insert(name, 1)))
				return 0, handfast.Refuse("no")
			}, nil)
		var starts sync.WaitGroup
		for range 4 {
			starts.Go(func() { node.Worker(t, quietWorker, saga) })
		}
		starts.Wait()
		_, err := saga.Run(t.Context(), hf, name, order{})
		aborted, ok := errors.AsType[*handfast.AbortedError](err)
		check(t, ok && string(aborted.Body) == `"no"`, err)
		s.expect(t, name, "aborted")
	})
}

func TestASagaMovesFromTheRouteToWorkersOfTwoVersions(t *testing.T) {
	name, ran := rand.Text(), make(chan int, 3)
	var versions []*handfast.Saga[order]
	for version := 1; version <= 3; version++ {
		config := handfast.SagaConfig{Name: name, Version: version}
		if version == 1 {
			config.Resource, config.Prefix = "shop", "/"+name
		}
		saga := handfast.NewSaga[order](config)
		wait := branch{Name: "wait", Kind: handfast.Wait, Signal: "go", Within: time.Hour}
		handfast.AddBranch[any](saga, wait)
		handfast.ExternalStep(saga, postgres.Database, branch{Name: "a"},
			func(context.Context, *orderCall) (any, error) { ran <- version; return nil, nil }, nil)
		versions = append(versions, saga)
	}
	route := must(service.Sagas(versions[0]))
	mux.Handle("/"+name+"/", route)
	must(route.Register(t.Context(), hf))
	gids := []string{must(versions[0].Start(t.Context(), hf, "", order{}))}
	config, lines := loggedWorker()
	for _, saga := range versions[1:] {
		node.Worker(t, config, saga)
		gids = append(gids, must(saga.Start(t.Context(), hf, "", order{})))
	}
	check(t, strings.Contains(lines.await("another worker must serve"), gids[1]))
	check(t, must(route.Register(t.Context(), hf)) == nil)
	for at, gid := range gids {
		must(hf.Signal(t.Context(), gid, "go", nil))
		must(hf.Wait(t.Context(), gid))
		check(t, <-ran == at+1, at)
	}
}

func TestTheClockSkipsRetriesAndWaits(t *testing.T) {
	saga, name := workerSaga()
	hourly := handfast.Retry{Attempts: 3, First: time.Hour, Cap: time.Hour, Within: 24 * time.Hour}
	attempts := handfast.WorkerStep(saga, branch{Name: "a", Compensation: "none", Retry: hourly},
		func(_ context.Context, call *orderCall) (int, error) {
			if call.Attempt < 3 {
				return 0, errOwn
			}
			return call.Attempt, nil
		}, nil)
	handfast.AddBranch[any](saga, branch{Name: "rest", Kind: handfast.Wait, Delay: 72 * time.Hour})
	node.Worker(t, quietWorker, saga)
	must(saga.Start(t.Context(), hf, name, order{}))
	check(t, must(node.FastForward(t.Context(), name)) == "committed")
	check(t, must(attempts.From(must(hf.Wait(t.Context(), name)))) == 3)
}

func TestARefusedReportBlocksNoOtherResult(t *testing.T) {
	var running, excess atomic.Int32
	saga, _ := workerSaga()
	handfast.WorkerStep(saga, branch{Name: "a", Retry: once, OnExhausted: "abort"},
		func(_ context.Context, call *orderCall) (string, error) {
			if now := running.Add(1); now > 3 {
				excess.Store(now)
			}
			defer running.Add(-1)
			runtime.Gosched()
			return strings.Repeat("x", 20_000*len(call.Input.Lines)), nil
		}, nil)
	// A proxy with a low limit, which also loses every third response to a report.
	var reports atomic.Int32
	proxy := roundTripper(func(request *http.Request) (*http.Response, error) {
		if request.ContentLength > 10_000 {
			return &http.Response{StatusCode: 413, Status: "413", Body: http.NoBody}, nil
		}
		isReport := strings.Contains(string(must(io.ReadAll(must(request.GetBody())))), `"results"`)
		response, err := http.DefaultTransport.RoundTrip(request)
		if err == nil && isReport && reports.Add(1)%3 == 1 {
			return nil, errors.Join(errOwn, response.Body.Close())
		}
		return response, err
	})
	client := must(handfast.New(handfast.Config{URL: node.URL, Transport: proxy}))
	config := quietWorker
	config.Concurrency = 3
	worker := client.Worker(config, saga)
	must(0, worker.Start(t.Context()))
	var runs sync.WaitGroup
	for at := range 10 {
		runs.Go(func() {
			_, err := saga.Run(t.Context(), hf, "", order{make([]string, at%2)})
			check(t, (at%2 == 0 && err == nil) || (at%2 == 1 && abortsFor(err, "413")), at, err)
		})
	}
	runs.Wait()
	check(t, worker.Stop(t.Context()) == nil && excess.Load() == 0, excess.Load())
}

func TestMistakesAreFoundAtTheStart(t *testing.T) {
	declare := func(config handfast.SagaConfig, step branch) handfast.AnySaga {
		config.Name, config.Version, step.Name = rand.Text(), 1, "a"
		saga := handfast.NewSaga[order](config)
		handfast.ExternalStep(saga, postgres.Database, step, returning(1), nil)
		return saga
	}
	type config = handfast.SagaConfig
	noDatabase, _ := workerSaga()
	handfast.Delivery(noDatabase, nil, branch{Name: "a"},
		func(context.Context, *sql.Tx, *orderCall) error { return nil })
	for cure, saga := range map[string]handfast.AnySaga{
		"needs a Database":      noDatabase,
		"give it to Service":    declare(config{Resource: "shop"}, branch{}),
		"Prefix is for a route": declare(config{Prefix: "/a"}, branch{}),
		"remove one of the two": declare(config{Resource: "shop", Workers: "team"}, branch{}),
		"has no undo":           declare(config{}, branch{UndoTimeout: time.Hour}),
		"use abort or pause":    declare(config{OnExhausted: "wait"}, branch{}),
		"must be from 1":        declare(config{}, branch{Concurrency: -1}),
		"Concurrency is only":   declare(config{Resource: "shop"}, branch{Concurrency: 1}),
		"the resource `absent`": declare(config{Workers: "absent"}, branch{}),
		"the resource `shop`":   declare(config{Workers: "shop"}, branch{}),
	} {
		err := hf.Worker(quietWorker, saga).Run(t.Context())
		check(t, strings.Contains(fmt.Sprint(err), cure), cure, err)
	}
	for cure, saga := range map[string]handfast.AnySaga{
		"give it to Client.Worker": declare(config{}, branch{}),
		"Timeout is only for":      declare(config{Resource: "shop"}, branch{Timeout: time.Hour}),
		"which the node lacks":     declare(config{Resource: "absent"}, branch{}),
	} {
		route, err := service.Sagas(saga)
		if err == nil {
			_, err = route.Register(t.Context(), hf)
		}
		check(t, strings.Contains(fmt.Sprint(err), cure), cure, err)
	}
}

func TestARefusalWithAnErrorHasItsMessage(t *testing.T) {
	saga, name := workerSaga()
	handfast.WorkerStep(saga, branch{Name: "charge"},
		func(context.Context, *orderCall) (int, error) {
			return 0, handfast.Refuse(errors.New("no credit"))
		}, nil)
	node.Worker(t, quietWorker, saga)
	_, err := saga.Run(t.Context(), hf, name, order{})
	check(t, strings.Contains(fmt.Sprint(err), "no credit"), err)
}

// The other SDKs write the same, so that their workers can serve this version too.
func TestAfterAnAbortAnOutputWithADotMayBeMissing(t *testing.T) {
	saga, _ := workerSaga()
	charge := handfast.WorkerStep(saga, branch{Name: "card.charge"}, returning(1), nil)
	handfast.WorkerDelivery(saga, branch{Name: "sorry", When: "aborted"},
		func(context.Context, *orderCall) error { return nil }, charge)
	definition := string(must(saga.Definition()))
	check(t, strings.Contains(definition, `{{outputs[\"card.charge\"]?}}`), definition)
}

func TestCollectedErrorsAreNoOutput(t *testing.T) {
	run := func(output any) error {
		saga, name := workerSaga()
		handfast.WorkerStep(saga, branch{Name: "a", Retry: once}, returning(output), nil)
		node.Worker(t, quietWorker, saga)
		_, err := saga.Run(t.Context(), hf, name, order{})
		return err
	}
	must(0, run([]error{nil}))
	declined := errors.New("declined")
	for _, output := range []any{[]error{nil, declined}, map[string]error{"book": declined}} {
		err := run(output)
		check(t, err != nil && strings.Contains(err.Error(), "among its items"), err)
	}
}

func TestAnUndoCanTakeAnOutputWithAnXMLNameAndANilError(t *testing.T) {
	type receipt struct {
		XMLName xml.Name `json:"-"`
		Err     error
	}
	run := func(output receipt) error {
		saga, name := workerSaga()
		undo := func(context.Context, *handfast.SagaCall[order], *receipt) error { return nil }
		handfast.WorkerStep(saga, branch{Name: "a", Retry: once}, returning(output), undo)
		node.Worker(t, quietWorker, saga)
		_, err := saga.Run(t.Context(), hf, name, order{})
		return err
	}
	must(0, run(receipt{XMLName: xml.Name{Local: "receipt"}}))
	err := run(receipt{Err: errors.New("declined")})
	check(t, err != nil && strings.Contains(err.Error(), "cannot be read from its own JSON"), err)
}
