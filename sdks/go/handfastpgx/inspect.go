package handfastpgx

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

const blanks = " \t\r\n"

// The first words of statements in which no function or trigger can end the transaction.
var queryVerbs = []string{"select", "insert", "update", "delete", "merge", "with"}

// inspected is a connection that the application can reach only through its handle.
type inspected struct{ *pinned }

func (i inspected) BeforeOthers(hook func(context.Context) error) { i.beforeOthers = hook }

// Start goes past pgx's tracer, which such a connection lacks.
func (i inspected) Start(ctx context.Context, statements []string) func() error {
	return i.real.PgConn().Exec(ctx, strings.Join(statements, "; ")).Close
}

// showsConnections reports whether the pool gives the application a connection that it can keep for
// a block's time, or lets it set a tracer for one.
func showsConnections(config *pgxpool.Config) bool {
	//lint:ignore SA1019 The pool still calls it.
	hasOldHook := config.BeforeAcquire != nil
	return config.ConnConfig.Tracer != nil || config.BeforeConnect != nil ||
		config.AfterConnect != nil || config.PrepareConn != nil || hasOldHook ||
		config.ShouldPing != nil || config.AfterRelease != nil
}

// inspect must be called before each statement of the application is sent.
func (p *pinned) inspect(ctx context.Context, sql string, args []any) error {
	if p.beforeOthers == nil || isOneQuery(sql) && !slices.ContainsFunc(args, isRewriter) {
		return p.BeginNow(ctx)
	}
	return p.stopInspecting(ctx)
}

// stopInspecting must be called before the application can send a statement unseen.
func (p *pinned) stopInspecting(ctx context.Context) error {
	if err := p.BeginNow(ctx); err != nil || p.beforeOthers == nil {
		return err
	}
	err := p.beforeOthers(ctx)
	if err == nil {
		p.beforeOthers = nil
	}
	return err
}

func isRewriter(arg any) bool {
	_, is := arg.(pgx.QueryRewriter)
	return is
}

// isOneQuery takes no semicolon even in quotes, whose end depends on the server's settings.
func isOneQuery(sql string) bool {
	sql = strings.Trim(sql, blanks+";")
	if strings.Contains(sql, ";") {
		return false
	}
	for strings.HasPrefix(sql, "--") && strings.ContainsAny(sql, "\r\n") {
		sql = strings.TrimLeft(sql[strings.IndexAny(sql, "\r\n"):], blanks)
	}
	word := sql[:max(strings.IndexAny(sql, blanks), 0)]
	isWord := func(verb string) bool { return strings.EqualFold(verb, word) }
	return slices.ContainsFunc(queryVerbs, isWord)
}
