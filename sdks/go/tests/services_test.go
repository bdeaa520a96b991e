package tests

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"handfast"
)

// inserting returns work that adds an account to those of the call's gid.
func inserting(balance int) handfast.Work[*sql.Tx] {
	return func(ctx context.Context, db *sql.Tx, call *handfast.ServiceCall) (any, error) {
		_, err := db.ExecContext(ctx, insert(call.GID, balance))
		return nil, err
	}
}

func TestAReservationPassesCheckServiceAndIsPruned(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	must(0, os.WriteFile(file, []byte(secret), 0o600))
	onBoth(t, func(t *testing.T, s *server, gid string) {
		args := []string{"check", "service", shopURL, "--signing-secret-file", file}
		for balance, kind := range []string{"try", "confirm", "cancel"} {
			// The signature has the path as it was sent.
			path := "/" + gid + "/" + kind
			mux.Handle(path, http.StripPrefix("/"+gid, s.Handler(service, inserting(balance))))
			args = append(args, "--"+kind, "POST "+path)
		}
		binary := cmp.Or(os.Getenv("HANDFAST_BINARY"), "handfast")
		output, err := exec.Command(binary, args...).CombinedOutput()
		check(t, err == nil, string(output))
		check(t, must(s.Prune(t.Context(), 1e15)) == 0 && must(s.Prune(t.Context(), 0)) > 0)
	})
}

func TestAFencedHandlerRefusesAnOlderToken(t *testing.T) {
	onBoth(t, func(t *testing.T, s *server, gid string) {
		mux.Handle("/"+gid, s.FencedHandler(service, inserting(1)))
		run := func(gid, path string, token int64) error {
			_, err := hf.Run(t.Context(), handfast.Request{GID: gid, Branches: []handfast.Branch{{
				Name: "a", Resource: "shop", Kind: handfast.Step,
				Do:    handfast.Call{Route: "POST /" + handfast.Text(path)},
				Fence: handfast.Fence{Lock: "café/" + path, Token: token},
			}}})
			return err
		}
		must(0, run(gid+"new", gid, 8))
		aborted, ok := errors.AsType[*handfast.AbortedError](run(gid+"old", gid, 7))
		check(t, ok && strings.Contains(string(aborted.Body), `"fenced_off"`), aborted)
		s.expect(t, gid+"new", "committed", 1)
		s.expect(t, gid+"old", "aborted")
	})
}

func TestALockThatIsTakenAwayCancelsItsWork(t *testing.T) {
	lock := handfast.Lock{Name: "orders/42", TTL: 3e9}
	err := hf.WithLock(t.Context(), lock, func(ctx context.Context, _ handfast.Fence) error {
		path, reason := "/v1/locks/orders/42:release", strings.NewReader(`{"reason": "a test"}`)
		must(http.Post(node.URL+path, "application/json", reason)).Body.Close()
		<-ctx.Done()
		check(t, errors.Is(context.Cause(ctx), handfast.ErrLeaseLost), context.Cause(ctx))
		return errOwn
	})
	check(t, errors.Is(err, handfast.ErrLeaseLost) && errors.Is(err, errOwn), err)
	expectNoGoroutines(t)
}

func TestALockIsFreeAfterAPanicAndAfterACancelledRequest(t *testing.T) {
	lock := handfast.Lock{Name: "free"}
	nothing := func(context.Context, handfast.Fence) error { return nil }
	func() {
		defer func() { check(t, recover() == errOwn) }()
		panics := func(context.Context, handfast.Fence) error { panic(errOwn) }
		_ = hf.WithLock(t.Context(), lock, panics)
	}()
	must(0, hf.TryLock(t.Context(), lock, nothing))

	ctx, cancel := context.WithCancel(t.Context())
	losesGrant := roundTripper(func(r *http.Request) (*http.Response, error) {
		response, err := http.DefaultTransport.RoundTrip(r)
		if ctx.Err() != nil {
			return response, err
		}
		cancel()
		return nil, errors.Join(context.Canceled, response.Body.Close())
	})
	client := must(handfast.New(handfast.Config{URL: node.URL, Transport: losesGrant}))
	check(t, errors.Is(client.WithLock(ctx, lock, nothing), context.Canceled))
	must(0, hf.TryLock(t.Context(), lock, nothing))
	expectNoGoroutines(t)
}

func TestAFunctionReadsOnlyTheOutputsThatItNeeds(t *testing.T) {
	type input struct{ Prices []int }
	type call = handfast.SagaCall[input]
	saga := handfast.NewSaga[input](handfast.SagaConfig{
		Name: "sum", Version: 1, Resource: "shop", Prefix: "/sum",
	})
	each := handfast.Branch{Name: "double", ForEach: "input.Prices", Compensation: "none"}
	doubled := handfast.ExternalStep(saga, postgres.Database, each,
		func(_ context.Context, c *call) (price int, _ error) {
			err := c.Item(&price)
			return 2 * price, err
		}, nil)
	handfast.ExternalStep(saga, postgres.Database, branch{Name: "blind", Compensation: "none"},
		func(_ context.Context, c *call) (panicked bool, _ error) {
			defer func() { panicked = recover() != nil }()
			doubled.List(c)
			return false, nil
		}, nil)
	handfast.ExternalStep(saga, postgres.Database, handfast.Branch{Name: "list"},
		func(_ context.Context, c *call) ([]int, error) {
			prices, _ := doubled.List(c)
			return prices, nil
		}, nil, doubled)
	sagas := must(service.Sagas(saga))
	mux.Handle("/sum/", sagas)
	must(sagas.Register(t.Context(), hf))

	result := must(saga.Run(t.Context(), hf, "", input{[]int{1, 2}}))
	var panicked bool
	var prices []int
	must(0, errors.Join(result.Output("blind", &panicked), result.Output("list", &prices)))
	check(t, panicked && slices.Equal(prices, []int{2, 4}), panicked, prices)
}
