package handfastpgx

import (
	"context"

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
type outboxTable struct {
	db           querier
	isAutocommit bool
}

func adaptForOutbox(db any) (outboxtable.Table, error) {
	switch typed := db.(type) {
	case pgx.Tx:
		return outboxTable{db: typed}, nil
	case *pgx.Conn:
		return outboxTable{db: typed, isAutocommit: typed.PgConn().TxStatus() == statusIdle}, nil
	case *pgxpool.Conn:
		return adaptForOutbox(typed.Conn())
	case *pgxpool.Pool:
		return outboxTable{db: typed, isAutocommit: true}, nil
	}
	return nil, nil
}

func (t outboxTable) IsAutocommit() bool { return t.isAutocommit }

func (t outboxTable) Insert(ctx context.Context, request string) error {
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
