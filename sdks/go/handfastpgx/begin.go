package handfastpgx

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"handfast/internal/conn"
)

const duplicateKey, noSuchStatement = "23505", "26000"

// binding is an inspected connection on which the application keeps prepared statements, too.
type binding struct{ inspected }

// unsentBegin is the begin of a session that has had no statement yet.
type unsentBegin struct {
	template   any
	statements []conn.Bound
	// The join has not tried the connection, and so could not fall back to another.
	mayChangeConnection bool
}

func (b binding) BeginSoon(ctx context.Context, template any, statements []conn.Bound) error {
	b.unsent = &unsentBegin{template: template, statements: statements}
	if b.cache().begunTemplate == template && ctx.Err() == nil {
		b.unsent.mayChangeConnection = true
		return nil
	}
	return b.BeginNow(ctx)
}

func (b binding) HasFailedBegin() bool { return b.beginError != nil }

func (b binding) StartBound(ctx context.Context, statements []conn.Bound) func() error {
	batch, err := b.cache().batchOf(ctx, statements)
	if err != nil {
		return func() error { return err }
	}
	return b.real.PgConn().ExecBatch(ctx, batch).Close
}

// BeginNow must succeed before a statement of the application is sent alone.
func (p *pinned) BeginNow(ctx context.Context) error {
	if p.unsent == nil {
		return p.beginError
	}
	results, err := p.sendBegin(ctx, nil)
	if err == errStatementsLost {
		results, err = p.sendBegin(ctx, nil)
	}
	if err != nil {
		return err
	}
	return results.Close()
}

// After this error, the begin is unsent again.
var errStatementsLost = errors.New("handfast: the connection has lost its prepared statements")

// execInSession sends a session's first statement in one round trip with its begin, where it can.
func (p *pinned) execInSession(
	ctx context.Context, sql string, args []any,
) (tag pgconn.CommandTag, err error) {
	defer func() {
		if err != nil {
			// As pgx does: a migration may have changed its types.
			p.cache().outdate(sql)
		}
	}()
	isFirst := p.unsent != nil && mayFollowBegin(sql, args)
	if isFirst {
		if add := p.bind(sql, args); add != nil {
			if results, err := p.sendBegin(ctx, add); err == nil {
				return lastTag(results)
			} else if err != errStatementsLost {
				return tag, err
			}
		}
	}
	if err := p.inspect(ctx, sql, args); err != nil {
		return tag, err
	}
	// To prepare it may wait for a table, and so needs the session's name and timeouts.
	if isFirst && p.cache().hasRoomFor(sql) {
		if _, err := p.cache().prepare(ctx, sql); err != nil {
			return tag, err
		}
		// pgx has not seen the errors of this text, so its own statement may have older types.
		if add := p.bind(sql, args); add != nil {
			batch := &pgconn.Batch{}
			add(batch)
			return lastTag(p.cache().real.ExecBatch(ctx, batch))
		}
	}
	return p.real.Exec(ctx, sql, args...)
}

// mayFollowBegin is false for what pgx would not prepare, and for the name of a statement.
func mayFollowBegin(sql string, args []any) bool {
	return len(args) > 0 && !slices.ContainsFunc(args, isOption) &&
		strings.Contains(sql, "$1") && isOneQuery(sql)
}

// bind returns nil unless the text is prepared, and takes these arguments.
func (p *pinned) bind(sql string, args []any) (add func(*pgconn.Batch)) {
	var values pgx.ExtendedQueryBuilder
	statement := p.cache().byText[sql]
	if statement == nil || values.Build(p.real.TypeMap(), statement, args) != nil {
		p.cache().outdate(sql)
		return nil
	}
	return func(batch *pgconn.Batch) {
		batch.ExecStatement(statement, values.ParamValues, values.ParamFormats, nil)
	}
}

func lastTag(results *pgconn.MultiResultReader) (tag pgconn.CommandTag, _ error) {
	if results.NextResult() {
		tag, _ = results.ResultReader().Close()
	}
	return tag, results.Close()
}

func isOption(arg any) bool {
	_, isMode := arg.(pgx.QueryExecMode)
	return isMode || isRewriter(arg)
}

// sendBegin returns the results of what addMore adds, which the server skips if the begin fails.
func (p *pinned) sendBegin(
	ctx context.Context, addMore func(*pgconn.Batch),
) (*pgconn.MultiResultReader, error) {
	cache := p.cache()
	batch, err := cache.batchOf(ctx, p.unsent.statements)
	if err != nil {
		return nil, p.noteFailedBegin(ctx, err)
	}
	if addMore != nil {
		addMore(batch)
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
	// Whatever has arrived cannot commit, and the next begin waits at its gate.
	if p.unsent.mayChangeConnection && cache.real.IsClosed() {
		if p.unsent.mayChangeConnection = false; ctx.Err() == nil && !pgconn.Timeout(err) {
			if p.Release(); p.acquire(ctx) == nil {
				return errStatementsLost
			}
		}
	}
	// Either nothing was sent, or nothing can be. The results of a batch arrive together, so a
	// timeout may be that of the application's statement.
	if err != nil && (pgconn.SafeToRetry(err) || cache.real.IsClosed()) {
		return err
	}
	if isRefused && refusal.Code == duplicateKey {
		// It is the gate's, but the application would take it for one of its own rows.
		err = errors.New("the node has aborted its transaction")
	}
	p.unsent, p.beginError = nil, fmt.Errorf("handfast: the session did not begin: %w", err)
	return p.beginError
}
