package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"handfast"
	"handfast/handfasttest"
)

const secret = "a secret of the tests"

//go:embed queries/schema.sql
var schema string

var (
	node *handfasttest.Node
	hf   *handfast.Client
	// The resources `ledger`, on PostgreSQL, and `stock`, on MariaDB or MySQL.
	postgres, mysql *server
	// The routes of the resource `shop`.
	mux     = http.NewServeMux()
	shopURL string
	service *handfast.Service

	mailMu sync.Mutex
	// The types of the messages at the resource `mailer`, by gid.
	mail = map[string][]string{}

	errOwn = errors.New("the application's own error")
)

// server is a new database.
type server struct {
	resource, url string
	// These are the arguments of sql.Open.
	driver, source string
	pool           *sql.DB
	*handfast.Database[*sql.Tx]
	drop func()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// mustStart takes the result of starting a run that is meant to abort. On a busy node, a quick
// worker can abort the run before the response.
func mustStart(gid string, err error) {
	if !is[*handfast.AbortedError](err) {
		must(gid, err)
	}
}

func createDatabase(resource, variable string) *server {
	first, _, _ := strings.Cut(os.Getenv(variable), ",")
	if first == "" {
		log.Fatalf("%s is not set: run `cargo xtask test --filter sdks/go`", variable)
	}
	address, name := must(url.Parse(first)), "go_"+strings.ToLower(rand.Text())
	s, force := &server{resource: resource, driver: "pgx"}, " WITH (FORCE)"
	open := func() *sql.DB {
		if s.url, s.source = address.String(), address.String(); address.Scheme == "mysql" {
			s.driver, force = "mysql", ""
			s.source = fmt.Sprintf("%s@tcp(%s)%s", address.User, address.Host, address.Path)
		}
		return must(sql.Open(s.driver, s.source))
	}
	admin := open()
	must(admin.Exec("CREATE DATABASE " + name))
	s.drop = func() {
		must(admin.Exec("DROP DATABASE " + name + force))
		// expectNoGoroutines counts the pools that are open.
		_, _ = s.pool.Close(), admin.Close()
	}
	address.Path = "/" + name
	s.pool = open()
	s.Database = handfast.SQL(s.pool)
	must(s.pool.Exec(schema))
	must(0, s.Install(context.Background()))
	must(0, s.InstallOutbox(context.Background()))
	return s
}

func receiveMail(_ http.ResponseWriter, r *http.Request) {
	var message struct{ Type string }
	_ = json.NewDecoder(r.Body).Decode(&message)
	gid := r.Header.Get("Handfast-Transaction")
	mailMu.Lock()
	defer mailMu.Unlock()
	mail[gid] = append(mail[gid], message.Type)
}

func TestMain(m *testing.M) {
	if arguments := os.Getenv(workerVariable); arguments != "" {
		runWorkerProgram(strings.Fields(arguments))
		return
	}
	postgres = createDatabase("ledger", "HANDFAST_TEST_POSTGRES")
	defer postgres.drop()
	mysql = createDatabase("stock", "HANDFAST_TEST_MYSQL")
	defer mysql.drop()
	shop, mailer := httptest.NewServer(mux), httptest.NewServer(http.HandlerFunc(receiveMail))
	node = must(handfasttest.New(handfasttest.Config{
		Resources: map[string]string{
			"ledger": postgres.url, "stock": mysql.url,
			"shop": "service+" + shop.URL, "mailer": "service+" + mailer.URL,
			"short": "worker:",
		},
		Settings: map[string]string{
			"cluster":                           "go" + strings.ToLower(rand.Text()[:6]),
			"resources.shop.signing_secret_env": "SECRET",
			"resources.short.lease_ms":          "1000",
		},
		Env: []string{"SECRET=" + secret},
	}))
	defer node.Close()
	hf, shopURL = node.Client, shop.URL
	quiet := slog.New(slog.DiscardHandler)
	config := handfast.ServiceConfig{Secrets: []string{secret}, Logger: quiet}
	service = must(handfast.NewService(config))
	m.Run()
}

func onBoth(t *testing.T, test func(t *testing.T, s *server, gid string)) {
	for _, s := range []*server{postgres, mysql} {
		t.Run(s.resource, func(t *testing.T) { test(t, s, rand.Text()) })
	}
}

// insert returns the statement that adds an account to those of a gid.
func insert(gid string, balance int) string {
	return fmt.Sprintf("INSERT INTO account VALUES ('%s-%d', %[2]d)", gid, balance)
}

func deliver(ctx context.Context, tx *handfast.Tx, name string) error {
	message := handfast.Message{Type: handfast.Text(name)}
	return tx.Deliver(ctx, handfast.Branch{Name: name, Resource: "mailer", Message: message})
}

// inSession runs work in a transaction that has joined the server's pool.
func (s *server) inSession(
	ctx context.Context, gid string, work func(context.Context, *sql.Tx, *handfast.Tx) error,
) (handfast.Result, error) {
	block := func(ctx context.Context, tx *handfast.Tx) error {
		return work(ctx, must(s.Join(ctx, tx, s.resource)), tx)
	}
	return hf.Transaction(ctx, handfast.Request{GID: gid}, block)
}

func (s *server) inOutbox(
	ctx context.Context, gid string, work func(context.Context, *sql.Tx, *handfast.Tx) error,
) (handfast.Result, error) {
	ask := handfast.Ask{Resource: "shop", Call: handfast.Call{Route: "POST /never"}}
	first := handfast.Branch{Name: "first", Resource: "mailer", Do: handfast.Call{Route: "POST /"}}
	request := handfast.Request{GID: gid, Ask: ask, Branches: []handfast.Branch{first}}
	return s.Outbox(ctx, hf, request, work)
}

func (s *server) balances(gid string) (found []int) {
	query := "SELECT balance FROM account WHERE id LIKE '" + gid + "%' ORDER BY id"
	rows := must(s.pool.Query(query))
	for rows.Next() {
		var balance int
		must(0, rows.Scan(&balance))
		found = append(found, balance)
	}
	return found
}

// expect checks how a transaction has ended, what it has left, and that its connection is back.
func (s *server) expect(t *testing.T, gid, state string, balances ...int) {
	t.Helper()
	// It is shorter than the deadline, which must not be what ends a transaction.
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
	defer cancel()
	if found, err := node.Settle(ctx, gid); found != state {
		t.Errorf("it is %s, and not %s: %v", found, state, err)
	}
	if found := s.balances(gid); !slices.Equal(found, balances) {
		t.Errorf("the balances are %v, and not %v", found, balances)
	}
	if out := s.pool.Stats().InUse; out > 0 {
		t.Errorf("%d connections are out of the pool", out)
	}
}

func mailOf(gid string) []string {
	mailMu.Lock()
	defer mailMu.Unlock()
	return slices.Sorted(slices.Values(mail[gid]))
}

// abortsFor reports whether err is an abort whose message names the culprit.
func abortsFor(err error, culprit string) bool {
	return is[*handfast.AbortedError](err) && strings.Contains(err.Error(), culprit)
}

// pausesFor reports whether err is a pause whose exception names the culprit.
func pausesFor(err error, culprit string) bool {
	paused, ok := errors.AsType[*handfast.PausedError](err)
	return ok && strings.Contains(paused.Exception, culprit)
}

func expectMail(t *testing.T, gid string, types ...string) {
	t.Helper()
	if found := mailOf(gid); !slices.Equal(found, types) {
		t.Errorf("the messages are %v, and not %v", found, types)
	}
}

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func check(t *testing.T, holds bool, shown ...any) {
	t.Helper()
	if !holds {
		t.Error(append([]any{"unexpected:"}, shown...)...)
	}
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }
