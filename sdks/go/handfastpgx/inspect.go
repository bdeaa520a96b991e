package handfastpgx

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

const blanks = " \t\r\n"

// The first words of statements in which no function or trigger can end the transaction.
var queryVerbs = []string{"select", "insert", "update", "delete", "merge", "with"}

func (p *pinned) BeforeOthers(hook func(context.Context) error) { p.beforeOthers = hook }

// inspect must be called before each statement of the application is sent.
func (p *pinned) inspect(ctx context.Context, sql string, args []any) error {
	if p.beforeOthers == nil || isOneQuery(sql) && !slices.ContainsFunc(args, isRewriter) {
		return nil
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
