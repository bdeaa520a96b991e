package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"handfast"
)

// serve returns the address of a new route of the shop.
func serve(handler http.Handler) string {
	path := "/" + rand.Text()
	mux.Handle(path, handler)
	return shopURL + path
}

// serveJoined serves a handler that has joined MySQL.
func serveJoined(handle func(w http.ResponseWriter, db *sql.Tx, tx *handfast.Tx)) string {
	return serve(hf.Joining(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		tx := handfast.TxFrom(r.Context())
		handle(w, must(mysql.Join(r.Context(), tx, "stock")), tx)
	})))
}

func addTwo(_ http.ResponseWriter, db *sql.Tx, tx *handfast.Tx) {
	must(db.Exec(insert(tx.GID(), 2)))
}

func joiningClient() *http.Client {
	return &http.Client{Transport: must(handfast.JoinTransport(nil, shopURL)), Timeout: time.Minute}
}

// send ignores how the request ends.
func send(client *http.Client, request *http.Request) {
	if response, err := client.Do(request); err == nil {
		_ = response.Body.Close()
	}
}

// withRequest runs a block that adds an account, and then gives a request to `use`.
func withRequest(t *testing.T, url string, use func(*http.Request)) (gid string, err error) {
	gid = rand.Text()
	block := func(ctx context.Context, db *sql.Tx, _ *handfast.Tx) error {
		must(db.Exec(insert(gid, 1)))
		use(must(http.NewRequestWithContext(ctx, "POST", url, nil)))
		return nil
	}
	_, err = postgres.inSession(t.Context(), gid, block)
	if err != nil {
		// If this process stalls, the node may end the connection just as it returns to the pool.
		postgres.pool.SetMaxIdleConns(0)
		postgres.pool.SetMaxIdleConns(2)
	}
	return gid, err
}

// expectWhole checks that both services have committed; or neither, and the error names the call.
func expectWhole(t *testing.T, commits bool, url string, use func(*http.Request)) {
	t.Helper()
	if gid, err := withRequest(t, url, use); commits {
		check(t, err == nil, err)
		postgres.expect(t, gid, "committed", 1)
		mysql.expect(t, gid, "committed", 2)
	} else {
		check(t, abortsFor(err, "POST "+url), err)
		postgres.expect(t, gid, "aborted")
	}
}

func TestOnlyAFollowedRedirectWithTheSameMethodJoins(t *testing.T) {
	target, follows, stays := serveJoined(addTwo), joiningClient(), joiningClient()
	stays.CheckRedirect = func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}
	moved := serve(hf.Joining(http.RedirectHandler(target, http.StatusTemporaryRedirect)))
	expectWhole(t, true, moved, func(r *http.Request) { send(follows, r) })
	expectWhole(t, false, moved, func(r *http.Request) { send(stays, r) })
	asGet := serve(http.RedirectHandler(target, http.StatusMovedPermanently))
	expectWhole(t, false, asGet, func(r *http.Request) { send(follows, r) })
}

// followingTransport has a client of its own, as the transport of go-retryablehttp does.
type followingTransport struct{ http.Client }

func (f *followingTransport) RoundTrip(r *http.Request) (*http.Response, error) { return f.Do(r) }

func TestARedirectInTheBaseTransportMustKeepTheMethod(t *testing.T) {
	client := &http.Client{Transport: must(handfast.JoinTransport(&followingTransport{}, shopURL))}
	for status, commits := range map[int]bool{302: false, 307: true} {
		moved := serve(http.RedirectHandler(serveJoined(addTwo), status))
		expectWhole(t, commits, moved, func(r *http.Request) { send(client, r) })
	}
}

func TestATicketDoesNotFollowARedirectToAnotherHost(t *testing.T) {
	tickets := make(chan string, 1)
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		tickets <- r.Header.Get("Handfast-Join")
	}))
	defer other.Close()
	moved := serve(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	expectWhole(t, false, moved, func(r *http.Request) { send(joiningClient(), r) })
	check(t, <-tickets == "")
}

func TestARedirectInTheBaseTransportToAnotherHostAborts(t *testing.T) {
	other := httptest.NewServer(mux)
	defer other.Close()
	target := other.URL + strings.TrimPrefix(serveJoined(addTwo), shopURL)
	client := &http.Client{Transport: must(handfast.JoinTransport(&followingTransport{}, shopURL))}
	moved := serve(http.RedirectHandler(target, http.StatusTemporaryRedirect))
	expectWhole(t, false, moved, func(r *http.Request) { send(client, r) })
}

func TestAnIgnoredErrorOfABalancerAborts(t *testing.T) {
	balancer := serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadGateway)
	}))
	expectWhole(t, false, balancer, func(r *http.Request) { send(joiningClient(), r) })
}

func TestOnlyTheSameRequestMakesUpForAGatewaysError(t *testing.T) {
	var status atomic.Int32
	client, target := joiningClient(), strings.TrimPrefix(serveJoined(addTwo), shopURL)
	gateway := serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := status.Swap(0); status != 0 {
			w.WriteHeader(int(status))
			return
		}
		r.URL.Path = target
		mux.ServeHTTP(w, r)
	}))
	for first, commits := range map[int32]bool{503: true, 409: false} {
		status.Store(first)
		expectWhole(t, commits, gateway, func(r *http.Request) {
			send(client, r)
			send(client, r)
		})
	}
	status.Store(503)
	expectWhole(t, false, gateway, func(r *http.Request) {
		send(client, r)
		send(client, must(http.NewRequestWithContext(r.Context(), "POST", gateway, nil)))
	})
	status.Store(503)
	expectWhole(t, false, gateway, func(r *http.Request) {
		send(client, r)
		r.URL.RawQuery = "item=2"
		send(client, r)
	})
}

func TestAResponseWithoutBranchesNamesItsCall(t *testing.T) {
	_, err := withRequest(t, serve(hf.Joining(http.NotFoundHandler())), func(r *http.Request) {
		response := must(joiningClient().Do(r))
		_ = response.Body.Close()
		check(t, response.Header.Get("Handfast-Joined-Call") == "call1", response.Header)
	})
	check(t, err == nil, err)
}

func TestTheBranchesOfAnotherCallDoNotCount(t *testing.T) {
	client, target := joiningClient(), serveJoined(addTwo)
	cache := serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Handfast-Joined", "call1:stock")
	}))
	expectWhole(t, false, cache, func(r *http.Request) {
		send(client, must(http.NewRequestWithContext(r.Context(), "POST", target, nil)))
		send(client, r)
	})
}

func TestACallThatIsStillRunningAborts(t *testing.T) {
	arrived := make(chan struct{})
	url := serve(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-r.Context().Done()
	}))
	expectWhole(t, false, url, func(r *http.Request) {
		go send(joiningClient(), r)
		<-arrived
	})
}

func TestARoutersOwn404HasNotJoined(t *testing.T) {
	url := serve(hf.Joining(http.NewServeMux()))
	expectWhole(t, false, url, func(r *http.Request) { send(joiningClient(), r) })
}

func TestWorkAfterAFlushJoinsAndALaterErrorAborts(t *testing.T) {
	for _, fails := range []bool{false, true} {
		url := serveJoined(func(w http.ResponseWriter, db *sql.Tx, tx *handfast.Tx) {
			w.(http.Flusher).Flush()
			if addTwo(w, db, tx); fails {
				http.Error(w, "no credit", http.StatusUnprocessableEntity)
			}
		})
		expectWhole(t, !fails, url, func(r *http.Request) { send(joiningClient(), r) })
	}
}

func TestWorkInAGoroutineAfterTheResponseAborts(t *testing.T) {
	for _, work := range []func(*sql.Tx, *handfast.Tx) error{
		func(db *sql.Tx, tx *handfast.Tx) error {
			_, err := db.Exec(insert(tx.GID(), 2))
			return err
		},
		func(_ *sql.Tx, tx *handfast.Tx) error { return deliver(t.Context(), tx, "late") },
	} {
		responded, failure := make(chan struct{}), make(chan error)
		url := serveJoined(func(_ http.ResponseWriter, db *sql.Tx, tx *handfast.Tx) {
			go func() {
				<-responded
				failure <- work(db, tx)
			}()
		})
		gid, err := withRequest(t, url, func(r *http.Request) {
			send(joiningClient(), r)
			close(responded)
			check(t, errors.Is(<-failure, handfast.ErrEnded), "the late work has not failed")
		})
		check(t, is[*handfast.AbortedError](err), err)
		mysql.expect(t, gid, "aborted")
	}
}
