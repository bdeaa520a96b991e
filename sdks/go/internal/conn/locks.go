package conn

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Above read committed, PostgreSQL takes a transaction's snapshot at its first query, and the SDK's
// opening statements are queries. After a later LOCK TABLE, the application would not see what the
// lock's last holder has committed. So if a LOCK comes before the application's first query, the
// transaction begins again with that lock.

// settingsQuery tells the isolation level, how to set what a LOCK depends on
// without a query, and how to restore what the SDK's statements depend on.
const settingsQuery = `SELECT
current_setting('transaction_isolation'),
string_agg(concat('SET LOCAL ', name, ' = ', CASE name WHEN 'search_path' THEN (
SELECT coalesce(string_agg(quote_ident(s), ', '), 'pg_catalog')
FROM unnest(current_schemas(false)) s) ELSE quote_literal(current_setting(name)) END), '; '),
'SELECT ' || string_agg(concat('set_config(', quote_literal(name), ', ',
quote_literal(current_setting(name)), ', true)'), ', ') FILTER (WHERE n > 3)
FROM unnest(ARRAY['application_name', 'statement_timeout', 'idle_in_transaction_session_timeout',
'lock_timeout', 'search_path', 'role']) WITH ORDINALITY AS setting (name, n)`

const failAsTheLock = "DO 'BEGIN RAISE ''Handfast could not take the lock''; END'"

// The first words of the statements that take no snapshot.
var snapshotFree = []string{"lock", "set", "reset", "show", "savepoint", "release", "rollback"}

// It is for tokens with a space between them. The second group is a weaker mode.
var lockMode = regexp.MustCompile(`(?i)^(lock .*?)` +
	`(?: in access exclusive mode|( in [a-z ]+ mode))?( nowait)?(?: ;)?$`)

type settings struct{ level, apply, restore string }

// earlyLock returns the statement to send before the snapshot.
//
// ACCESS EXCLUSIVE gives the transaction its id. If that precedes a serializable snapshot,
// PostgreSQL never sees the prepared transaction end, and fails later ones until it restarts.
// EXCLUSIVE keeps all writers out too, and the application's own statement then raises the mode.
func (s settings) earlyLock(sql string) string {
	var words []string
	for tokens := (lexer{rest: sql, dialect: Postgres}); tokens.rest != ""; {
		words = append(words, tokens.next())
	}
	parts := lockMode.FindStringSubmatch(strings.TrimSpace(strings.Join(words, " ")))
	if s.level != "serializable" || parts == nil || parts[2] != "" {
		return sql
	}
	return parts[1] + " IN EXCLUSIVE MODE" + parts[3]
}

// prelude is what the application has sent before its first query.
type prelude struct {
	statements, locks []string
}

// preludeOf returns the start of a text that takes no snapshot, and whether that is all of it.
func preludeOf(sql string) (found prelude, isAll bool) {
	if isPlain(sql, Postgres) {
		return prelude{}, false
	}
	for tokens := (lexer{rest: sql, dialect: Postgres}); tokens.rest != ""; {
		text := tokens.rest
		head := nextHead(&tokens)
		if len(head) == 0 {
			continue
		}
		verb := strings.ToLower(head[0])
		if !slices.Contains(snapshotFree, verb) {
			return found, false
		}
		// The line break ends a comment.
		text = text[:len(text)-len(tokens.rest)] + "\n"
		if found.statements = append(found.statements, text); verb == "lock" {
			found.locks = append(found.locks, text)
		}
	}
	return found, true
}

// AddOpening notes statements that the SDK has sent before the application's. send repeats them,
// and fails if their result differs.
func (g *Guard) AddOpening(send func(context.Context) error) {
	if g.dialect == Postgres {
		g.openings = append(g.openings, send)
	}
}

// sendAfterLocks calls send, which sends the text, once its leading locks precede the snapshot.
func (g *Guard) sendAfterLocks(ctx context.Context, sql string, send func() error) error {
	if g.openings == nil {
		return send()
	}
	next, isAll := preludeOf(sql)
	if len(next.locks) > 0 {
		if err := g.lockFirst(ctx, next); err != nil {
			return err
		}
	}
	if !isAll {
		g.openings = nil
	}
	err := send()
	if err == nil {
		g.prelude.statements = append(g.prelude.statements, next.statements...)
		g.prelude.locks = append(g.prelude.locks, next.locks...)
	}
	return err
}

func (g *Guard) lockFirst(ctx context.Context, next prelude) error {
	current, err := g.readSettings(ctx)
	if err != nil || strings.HasPrefix(current.level, "read ") {
		return err
	}
	lockErr, err := g.beginAgain(ctx, current, next)
	if err != nil {
		g.failure = fmt.Errorf("handfast: the transaction could not begin with its lock: %w", err)
		return g.failure
	}
	if lockErr != nil {
		// As after the application's own LOCK, only a rollback to a savepoint lets it go on.
		_, _ = g.raw.Exec(ctx, failAsTheLock)
	}
	return lockErr
}

// beginAgain leaves the transaction as it was, but for the new locks if it could take them.
func (g *Guard) beginAgain(ctx context.Context, current settings, next prelude) (lockErr, _ error) {
	if _, err := g.raw.Exec(ctx, "ROLLBACK AND CHAIN"); err != nil {
		return nil, err
	}
	original, err := g.readSettings(ctx)
	if err != nil {
		return nil, err
	}
	lock := func(more []string) error {
		all := []string{"ROLLBACK AND CHAIN", current.apply}
		for _, sql := range slices.Concat(g.prelude.locks, more) {
			all = append(all, current.earlyLock(sql))
		}
		return Send(ctx, g.raw, Postgres, append(all, original.restore)...)
	}
	// A text with a LOCK has no savepoint, and its settings may be meant for that lock.
	if lockErr = lock(next.statements); lockErr != nil {
		if err := lock(nil); err != nil {
			return nil, fmt.Errorf("%w, after %w", err, lockErr)
		}
	}
	for _, open := range g.openings {
		if err := open(ctx); err != nil {
			return nil, err
		}
	}
	return lockErr, Send(ctx, g.raw, Postgres, g.prelude.statements...)
}

func (g *Guard) readSettings(ctx context.Context) (s settings, _ error) {
	err := g.raw.Scan(ctx, settingsQuery, nil, &s.level, &s.apply, &s.restore)
	return s, err
}
