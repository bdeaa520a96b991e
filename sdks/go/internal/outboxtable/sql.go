package outboxtable

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"

	"handfast/internal/conn"
	"handfast/internal/sqlconn"
)

// SQLHandle is a pool, a connection or a transaction of database/sql.
type SQLHandle interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// SQL is the Table of database/sql.
type SQL struct {
	Handle SQLHandle
	// Dialect is empty if it must be found out.
	Dialect conn.Dialect
}

// adaptSQL takes no other SQLHandle, because some libraries replace placeholders themselves.
func adaptSQL(db any) (Table, error) {
	switch db.(type) {
	case *sql.Tx, *sql.Conn, *sql.DB:
		return SQL{Handle: db.(SQLHandle)}, nil
	}
	return nil, nil
}

// Insert leaves the decision to the server wherever the handle's type is no proof. A [sql.Tx] is
// none on MariaDB and MySQL, which go on with autocommit after a deadlock or a DDL statement.
func (s SQL) Insert(ctx context.Context, request string) error {
	if !canHoldTransaction(s.Handle) {
		return ErrNoTransaction
	}
	pool := poolOf(s.Handle)
	server, err := s.server(ctx, pool)
	if err != nil {
		return err
	}
	statement := insertMySQL
	if server.dialect == conn.Postgres {
		statement = InsertPostgres
	}
	_, isTx := s.Handle.(*sql.Tx)
	switch {
	case isTx && server.dialect == conn.Postgres:
		// After an error, PostgreSQL keeps the transaction, and refuses its statements.
	case pool != nil && sqlconn.IsProxy(pool):
		// The block's guard refuses each statement once the transaction has ended.
	case server.isMariaDB:
		statement = insertMariaDB
	default:
		if err := requireTransaction(ctx, s.Handle); err != nil {
			return err
		}
	}
	_, err = s.Handle.ExecContext(ctx, statement, request)
	if statement == insertMariaDB && conn.IsNullRefused(err) {
		return ErrNoTransaction
	}
	return err
}

// canHoldTransaction is false for a pool, also for one that a plugin of GORM wraps.
func canHoldTransaction(handle SQLHandle) bool {
	switch handle.(type) {
	case *sql.Conn, driver.Tx:
		return true
	}
	return false
}

// requireTransaction uses a savepoint, because only MariaDB has a variable for this question.
// Outside a transaction, PostgreSQL refuses the first statement, and MySQL the second.
func requireTransaction(ctx context.Context, handle SQLHandle) error {
	const savepoint = "SAVEPOINT handfast_outbox"
	for _, statement := range []string{savepoint, "RELEASE " + savepoint} {
		if _, err := handle.ExecContext(ctx, statement); conn.IsOutsideTransaction(err) {
			return ErrNoTransaction
		} else if err != nil {
			return fmt.Errorf("handfast: the check for an open transaction has failed: %w", err)
		}
	}
	return nil
}

func (s SQL) ReadAll(ctx context.Context) (requests []string, _ error) {
	rows, err := s.Handle.QueryContext(ctx, SelectAll)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var request string
		if err := rows.Scan(&request); err != nil {
			return nil, err
		}
		requests = append(requests, request)
	}
	return requests, rows.Err()
}
