package conn

import (
	"context"
	"strings"
)

// standard_conforming_strings = off and NO_BACKSLASH_ESCAPES invert what a backslash does to a
// quote, so the server may find statements in what is a string by default.

// stricterReading returns the inverted reading if it does more to the transaction than the usual
// one. It lifts no refusal, because MySQL runs the statements before a malformed one.
func stricterReading(sql string, dialect Dialect, usual statement) statement {
	// Of single statements, only MySQL's SET is judged by more than its first words.
	if !strings.Contains(sql, `\`) || usual.kind != opaque && !strings.Contains(sql, ";") {
		return usual
	}
	inverted := classifyTokens(lexer{rest: sql, dialect: dialect, isInverted: true})
	if inverted.kind > usual.kind {
		return inverted
	}
	return usual
}

// isMalformed reports whether the default reading leaves a quote or comment open, or has a
// backslash outside them. MySQL allows the latter, in \N.
func isMalformed(sql string, dialect Dialect) bool {
	last := ""
	for tokens := (lexer{rest: sql + "\n;", dialect: dialect}); tokens.rest != ""; {
		if last = tokens.next(); last == `\` && dialect == Postgres {
			return true
		}
	}
	return last != ";"
}

// classifyForServer is classify, and asks for the server's setting if only that can decide.
func (g *Guard) classifyForServer(ctx context.Context, sql string) (statement, error) {
	usual := classify(sql, g.dialect)
	other := stricterReading(sql, g.dialect, usual)
	if other == usual {
		return usual, nil
	}
	// Unlike a query, SHOW takes no snapshot.
	query, inverted := "SHOW standard_conforming_strings", "off"
	if g.dialect == MySQL {
		query, inverted = "SELECT @@sql_mode", "NO_BACKSLASH_ESCAPES"
	}
	var setting string
	err := g.raw.Scan(ctx, query, nil, &setting)
	if strings.Contains(setting, inverted) {
		return other, err
	}
	return usual, err
}
