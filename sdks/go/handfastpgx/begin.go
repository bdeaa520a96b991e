package handfastpgx

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"handfast/internal/conn"
)

const noSuchStatement = "26000"

// binding is an inspected connection on which the application keeps prepared statements, too.
type binding struct{ inspected }

// unsentBegin is the begin of a session that has had no statement yet.
type unsentBegin struct {
	template   any
	statements []conn.Bound
}

// firstStatement is the application's, with its encoded values.
type firstStatement struct {
	*pgconn.StatementDescription
	*pgx.ExtendedQueryBuilder
}

func (b binding) BeginSoon(ctx context.Context, template any, statements []conn.Bound) error {
	b.unsent = &unsentBegin{template, statements}
	if b.cache().begunTemplate == template && ctx.Err() == nil {
		return nil
	}
	return b.BeginNow(ctx)
}

func (b binding) StartBound(ctx context.Context, statements []conn.Bound) func() error {
	batch, err := b.cache().batchOf(ctx, statements)
	if err != nil {
		return func() error { return err }
	}
	return b.real.Conn().PgConn().ExecBatch(ctx, batch).Close
}

// BeginNow must succeed before a statement of the application is sent alone.
func (p *pinned) BeginNow(ctx context.Context) error {
	if p.unsent == nil {
		return p.beginError
	}
	results, err := p.sendBegin(ctx, nil)
	if err != nil {
		return err
	}
	return results.Close()
}

// After this error, the begin is unsent again.
var errStatementsLost = errors.New("handfast: the connection has lost its prepared statements")

// execWithBegin sends the session's first statement in one round trip with its begin. Unless that
// isDone, the statement has not run.
func (p *pinned) execWithBegin(
	ctx context.Context, sql string, args []any,
) (_ pgconn.CommandTag, isDone bool, _ error) {
	// pgx prepares no statement without arguments.
	if p.unsent == nil || len(args) == 0 || slices.ContainsFunc(args, isOption) {
		return pgconn.CommandTag{}, false, nil
	}
	cache := p.cache()
	if !isOneQuery(sql) || !cache.hasRoomFor(sql) {
		return pgconn.CommandTag{}, false, nil
	}
	var values pgx.ExtendedQueryBuilder
	statement, err := cache.prepare(ctx, sql, nil)
	if err != nil || values.Build(p.real.Conn().TypeMap(), statement, args) != nil {
		// Inside the transaction, the error has its usual effect.
		return pgconn.CommandTag{}, p.real.Conn().IsClosed() && err != nil, err
	}
	results, err := p.sendBegin(ctx, &firstStatement{statement, &values})
	if err != nil {
		return pgconn.CommandTag{}, true, err
	}
	var tag pgconn.CommandTag
	if results.NextResult() {
		tag, _ = results.ResultReader().Close()
	}
	if err = results.Close(); err != nil {
		// As pgx does: a migration may have changed its types.
		cache.outdate(sql)
	}
	return tag, true, err
}

func isOption(arg any) bool {
	_, isMode := arg.(pgx.QueryExecMode)
	return isMode || isRewriter(arg)
}

// sendBegin returns the results of first, if any, which the server skips if the begin fails.
func (p *pinned) sendBegin(
	ctx context.Context, first *firstStatement,
) (*pgconn.MultiResultReader, error) {
	results, err := p.tryBegin(ctx, first)
	if err == errStatementsLost {
		return p.tryBegin(ctx, first)
	}
	return results, err
}

func (p *pinned) tryBegin(
	ctx context.Context, first *firstStatement,
) (*pgconn.MultiResultReader, error) {
	cache := p.cache()
	batch, err := cache.batchOf(ctx, p.unsent.statements)
	if err != nil {
		return nil, p.noteFailedBegin(ctx, err)
	}
	if first != nil {
		// It has the types for which its values are encoded, even if it is prepared again.
		statement, err := cache.prepare(ctx, first.SQL, first.ParamOIDs)
		if err != nil {
			return nil, p.noteFailedBegin(ctx, err)
		}
		batch.ExecStatement(statement, first.ParamValues, first.ParamFormats, nil)
	}
	results := cache.real.ExecBatch(ctx, batch)
	for range p.unsent.statements {
		if !results.NextResult() {
			return nil, p.noteFailedBegin(ctx, results.Close())
		}
		if _, err := results.ResultReader().Close(); err != nil {
			return nil, p.noteFailedBegin(ctx, results.Close())
		}
	}
	cache.begunTemplate, p.unsent = p.unsent.template, nil
	return results, nil
}

// noteFailedBegin returns the error for the application.
func (p *pinned) noteFailedBegin(ctx context.Context, err error) error {
	cache := p.cache()
	cache.begunTemplate = nil
	refusal, isRefused := errors.AsType[*pgconn.PgError](err)
	if isRefused && refusal.Code == noSuchStatement {
		cache.outdateAll()
		if cache.real.TxStatus() == 'I' || cache.real.Exec(ctx, "ROLLBACK").Close() == nil {
			return errStatementsLost
		}
	}
	// Either nothing was sent, or nothing can be. The results of a batch arrive together, so a
	// timeout may be that of the application's statement.
	if err != nil && (pgconn.SafeToRetry(err) || cache.real.IsClosed()) {
		return err
	}
	p.unsent, p.beginError = nil, fmt.Errorf("handfast: the session did not begin: %w", err)
	return p.beginError
}
