// Saves orders, each with a start in the outbox table, or with a like row in a like table.
//
// It prints its rate as JSON. It uses database/sql, with pgx or go-sql-driver/mysql.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"log"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"handfast"
)

const warmUp = 200 * time.Millisecond

type order struct {
	Customer string `json:"customer"`
	Seat     string `json:"seat"`
	Amount   int64  `json:"amount"`
	Currency string `json:"currency"`
	Card     string `json:"card"`
	Address  string `json:"address"`
}

type plainRequest struct {
	Start   string `json:"start"`
	Version int    `json:"version"`
	GID     string `json:"gid"`
	Input   order  `json:"input"`
}

var saga = handfast.NewSaga[order](handfast.SagaConfig{Name: "order", Version: 1})

type application struct {
	client                   *handfast.Client
	pool                     *sql.DB
	insertOrder, insertPlain string
	isPlain                  bool
	callers                  int
	sample                   order
	nextNumber               atomic.Int64
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func (a *application) connect(address *url.URL) {
	if address.Scheme != "mysql" {
		a.pool = must(sql.Open("pgx", address.String()))
		a.insertOrder = "INSERT INTO orders VALUES ($1, $2, $3)"
		a.insertPlain = "INSERT INTO plain_outbox (request) VALUES ($1)"
		return
	}
	config := mysql.NewConfig()
	config.Net, config.Addr = "tcp", address.Host
	config.User, config.DBName = address.User.Username(), strings.TrimPrefix(address.Path, "/")
	config.Passwd, _ = address.User.Password()
	// Otherwise each statement is prepared anew, which would hide the cost of the SDK.
	config.InterpolateParams = true
	a.pool = must(sql.Open("mysql", config.FormatDSN()))
	a.insertOrder = "INSERT INTO orders VALUES (?, ?, ?)"
	a.insertPlain = "INSERT INTO plain_outbox (request) VALUES (?)"
}

func (a *application) save(ctx context.Context) {
	number := a.nextNumber.Add(1) - 1
	gid, input := fmt.Sprintf("b-%012d-0", number), a.sample
	input.Amount = number % 50_000
	tx := must(a.pool.BeginTx(ctx, nil))
	must(tx.ExecContext(ctx, a.insertOrder, number, input.Customer, input.Amount))
	if a.isPlain {
		request := must(json.Marshal(plainRequest{"order", 1, gid, input}))
		must(tx.ExecContext(ctx, a.insertPlain, string(request)))
	} else {
		must(saga.StartWith(ctx, a.client.WithCommit(tx), gid, input))
	}
	check(tx.Commit())
}

// saveFor returns the number of transactions.
func (a *application) saveFor(duration time.Duration) int64 {
	first, until := a.nextNumber.Load(), time.Now().Add(duration)
	var callers sync.WaitGroup
	for range a.callers {
		callers.Go(func() {
			for time.Now().Before(until) {
				a.save(context.Background())
			}
		})
	}
	callers.Wait()
	return a.nextNumber.Load() - first
}

func main() {
	if len(os.Args) != 7 {
		log.Fatal("usage: application URL with-commit|plain CALLERS SECONDS FIRST_NUMBER SAMPLE")
	}
	a := &application{isPlain: os.Args[2] == "plain", callers: must(strconv.Atoi(os.Args[3]))}
	duration := must(time.ParseDuration(os.Args[4] + "s"))
	a.nextNumber.Store(must(strconv.ParseInt(os.Args[5], 10, 64)))
	check(json.Unmarshal([]byte(os.Args[6]), &a.sample))
	// Nothing is sent to this address.
	a.client = must(handfast.New(handfast.Config{URL: "http://127.0.0.1:1"}))
	a.connect(must(url.Parse(os.Args[1])))
	a.pool.SetMaxIdleConns(a.callers)

	unmeasured := a.saveFor(warmUp)
	began := time.Now()
	measured := a.saveFor(duration)
	rate := float64(measured) / time.Since(began).Seconds()
	result := map[string]any{"transactions": unmeasured + measured, "per_second": rate}
	check(json.NewEncoder(os.Stdout).Encode(result))
}
