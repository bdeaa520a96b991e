package handfastpgx

import (
	"context"
	"reflect"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"handfast/internal/outboxtable"
)

// The status of a connection that is in no transaction.
const statusIdle = 'I'

func init() { outboxtable.Register(adaptForOutbox) }

type querier interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// outboxTable uses unnamed statements, which pass any pooler.
type outboxTable struct{ db querier }

func adaptForOutbox(db any) (outboxtable.Table, error) {
	switch db.(type) {
	case pgx.Tx, *pgx.Conn, *pgxpool.Conn, *pgxpool.Pool:
		return outboxTable{db.(querier)}, nil
	}
	return nil, nil
}

// isInTransaction reads the status that the server has sent after the last statement.
func isInTransaction(db querier) bool {
	switch typed := db.(type) {
	case *pgx.Conn:
		return typed.PgConn().TxStatus() != statusIdle
	case *pgxpool.Conn:
		return isInTransaction(typed.Conn())
	case pgx.Tx:
		// Any other may wrap a block's transaction, which has a guard, and whose Conn panics.
		path := reflect.Indirect(reflect.ValueOf(typed)).Type().PkgPath()
		return !strings.HasPrefix(path, "github.com/jackc/pgx/") || isInTransaction(typed.Conn())
	}
	return false
}

func (t outboxTable) Insert(ctx context.Context, request string) error {
	if !isInTransaction(t.db) {
		return outboxtable.ErrNoTransaction
	}
	_, err := t.db.Exec(ctx, outboxtable.InsertPostgres, pgx.QueryExecModeExec, request)
	return err
}

func (t outboxTable) ReadAll(ctx context.Context) ([]string, error) {
	rows, err := t.db.Query(ctx, outboxtable.SelectAll, pgx.QueryExecModeExec)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}
