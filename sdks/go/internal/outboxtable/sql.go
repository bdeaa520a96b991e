package outboxtable

import (
	"context"
	"database/sql"

	"handfast/internal/conn"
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

// IsAutocommit is false for a [sql.Conn], on which the application may have sent BEGIN.
func (s SQL) IsAutocommit() bool {
	_, isPool := s.Handle.(*sql.DB)
	return isPool
}

func (s SQL) Insert(ctx context.Context, request string) (err error) {
	dialect := s.Dialect
	if dialect == "" {
		if dialect, err = dialectOf(ctx, s.Handle); err != nil {
			return err
		}
	}
	statement := insertMySQL
	if dialect == conn.Postgres {
		statement = InsertPostgres
	}
	_, err = s.Handle.ExecContext(ctx, statement, request)
	return err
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
