// Package outboxtable writes and reads the table handfast_outbox, through a connection or a
// transaction that the application owns.
package outboxtable

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"handfast/internal/conn"
)

// The statements on the table.
const (
	InsertPostgres = "INSERT INTO handfast_outbox (request) VALUES ($1)"
	insertMySQL    = "INSERT INTO handfast_outbox (request) VALUES (?)"
	// Outside a transaction, the column's NOT NULL fails it, in any sql_mode. An INSERT with a
	// SELECT and a WHERE would lock the table's AUTO_INCREMENT.
	insertMariaDB = "INSERT INTO handfast_outbox (request) " +
		"VALUES (IF(@@in_transaction OR NOT @@autocommit, ?, NULL))"
	SelectAll = "SELECT request FROM handfast_outbox ORDER BY number"
)

// ErrNoTransaction says that a row was not inserted, because it would have committed by itself.
var ErrNoTransaction = errors.New("no transaction is open")

// Table is the table as one handle of the application sees it.
type Table interface {
	// Insert returns ErrNoTransaction unless it is certain that a transaction is open.
	Insert(ctx context.Context, request string) error
	// ReadAll returns the requests in the order of their rows.
	ReadAll(ctx context.Context) ([]string, error)
}

// Adapter returns neither a table nor an error if db is not of its library.
type Adapter func(db any) (Table, error)

var adapters = []Adapter{adaptSQL}

// Register must be called from an init function. It keeps the libraries out of the SDK's core.
func Register(adapter Adapter) { adapters = append(adapters, adapter) }

// Insert adds a row in the transaction of db.
func Insert(ctx context.Context, db any, request string) error {
	table, err := tableOf(db)
	if err != nil {
		return err
	}
	if err = table.Insert(ctx, request); errors.Is(err, ErrNoTransaction) {
		return fmt.Errorf("handfast: this %T is in no transaction, so the request would commit "+
			"by itself: begin a transaction, and give that to WithCommit. If you have begun one, "+
			"it has ended, as after a deadlock: run it again", db)
	}
	return withCure(err)
}

// ReadAll returns the requests that db sees, in the order of their rows.
func ReadAll(ctx context.Context, db any) ([]string, error) {
	table, err := tableOf(db)
	if err != nil {
		return nil, err
	}
	requests, err := table.ReadAll(ctx)
	return requests, withCure(err)
}

func tableOf(db any) (Table, error) {
	if value := reflect.ValueOf(db); db == nil || value.Kind() == reflect.Pointer && value.IsNil() {
		return nil, errors.New("handfast: the database's handle is nil: give an open transaction")
	}
	for _, adapt := range adapters {
		if table, err := adapt(db); table != nil || err != nil {
			return table, err
		}
	}
	return nil, fmt.Errorf("handfast: a %T cannot reach the outbox table: give a *sql.Tx; or a "+
		`pgx.Tx, with import _ "handfast/handfastpgx"; or a *gorm.DB, with import _ `+
		`"handfast/handfastgorm"`, db)
}

func withCure(err error) error {
	if !conn.IsMissingTable(err) {
		return err
	}
	return fmt.Errorf("handfast: %w. Create the outbox table with the statements that "+
		"`handfast outbox schema` prints, or with Database.InstallOutbox", err)
}
