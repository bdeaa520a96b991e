package conn

import (
	"regexp"
	"slices"
	"strings"
)

type statementKind int

const (
	ordinary statementKind = iota
	// It runs statements that are not in its text, and in MySQL these can commit.
	opaque
	setSavepoint
	release
	rollbackTo
	// It would end the transaction.
	forbidden
)

// statement is what a text does to the transaction.
type statement struct {
	kind statementKind
	// The savepoint; or for people, what is forbidden.
	name string
}

// The longest form is ROLLBACK WORK TO SAVEPOINT name. One more shows that something follows.
const headMax = 6

// The first words before which MySQL commits.
var implicitCommits = []string{
	"alter", "analyze", "cache", "check", "create", "drop", "flush", "grant", "install", "lock",
	"optimize", "rename", "repair", "reset", "revoke", "truncate", "uninstall",
}

// The first words of MariaDB's compound statements, except BEGIN NOT ATOMIC.
var compounds = []string{"case", "for", "if", "loop", "repeat", "while"}

// These patterns are for the result of phrase.
var (
	commitsNothing = regexp.MustCompile(`^(create (or replace )?temporary table|drop temporary|` +
		`drop prepare|truncate \(|analyze (select|insert|update|delete|replace|with|format)) `)
	controlInCompound = regexp.MustCompile(
		`^(commit|rollback|savepoint|xa|start transaction|set password) `)
	// A column may be called `begin`, so this counts only after a semicolon.
	beginsTransaction = regexp.MustCompile(`^begin (; |work |$)`)
	setsAutocommit    = regexp.MustCompile(`^autocommit (?:: )?= (?:(0|off|false|'off') )?`)
)

// The first words of most statements, which take a snapshot and leave the transaction open.
var plainVerbs = []string{"select", "insert", "update", "delete"}

// isPlain spares most texts the reading of all their tokens.
func isPlain(sql string, dialect Dialect) bool {
	first := (&lexer{rest: sql, dialect: dialect}).next()
	isFirst := func(verb string) bool { return strings.EqualFold(verb, first) }
	return slices.ContainsFunc(plainVerbs, isFirst) && !strings.Contains(sql, ";")
}

// classify reads a text, which may have several statements.
func classify(sql string, dialect Dialect) statement {
	if isPlain(sql, dialect) {
		return statement{}
	}
	usual := classifyTokens(lexer{rest: sql, dialect: dialect})
	if other := stricterReading(sql, dialect, usual); other != usual && isMalformed(sql, dialect) {
		return other
	}
	return usual
}

func classifyTokens(tokens lexer) statement {
	found, count := statement{}, 0
	for tokens.rest != "" {
		head := nextHead(&tokens)
		if len(head) == 0 {
			continue
		}
		count++
		if one := classifyHead(head, tokens.dialect); one.kind > found.kind {
			found = one
		}
	}
	// After an error, it would not be known which of them has run.
	if count > 1 && found.kind >= setSavepoint && found.kind != forbidden {
		return statement{forbidden, "a savepoint in a text with other statements"}
	}
	return found
}

// nextHead skips a statement, and returns its first tokens; for MySQL's SET, all of them.
// A compound statement takes all tokens of the text, because only a parser could find its end.
func nextHead(tokens *lexer) []string {
	head := make([]string, 0, headMax)
	previous, isInBody, keepsAll := "", false, false
	for token := tokens.next(); token != "" && (token != ";" || isInBody); token = tokens.next() {
		if len(head) < headMax || keepsAll {
			head = append(head, token)
		}
		if tokens.dialect == MySQL && len(head) <= 2 {
			isInBody = isCompound(head)
			keepsAll = isInBody || strings.EqualFold(head[0], "set")
		}
		// The body of a PostgreSQL function has semicolons of its own.
		if tokens.dialect == Postgres && strings.EqualFold(head[0], "create") {
			isFirst := previous == ";" || strings.EqualFold(previous, "atomic")
			if strings.EqualFold(previous, "begin") && strings.EqualFold(token, "atomic") {
				isInBody = true
			} else if isFirst && strings.EqualFold(token, "end") {
				isInBody = false
			}
		}
		previous = token
	}
	return head
}

func isCompound(head []string) bool {
	if len(head) > 1 && strings.EqualFold(head[0], "begin") {
		return strings.EqualFold(head[1], "not")
	}
	isFirst := func(word string) bool { return strings.EqualFold(word, head[0]) }
	return slices.ContainsFunc(compounds, isFirst)
}

// phrase returns the first tokens in lower case, each with a space after it.
func phrase(tokens []string) string {
	return strings.ToLower(strings.Join(tokens[:min(len(tokens), 5)], " ")) + " "
}

func commitsImplicitly(verb string, tokens []string) bool {
	return slices.Contains(implicitCommits, verb) && !commitsNothing.MatchString(phrase(tokens))
}

// classifyAll reads all tokens of a SET or a compound statement.
func classifyAll(tokens []string) statement {
	hasStatements := isCompound(tokens)
	for at := 1; at < len(tokens); at++ {
		word, rest, previous := strings.ToLower(tokens[at]), tokens[at:], tokens[at-1]
		if word == "autocommit" && (previous != "@" || tokens[at-2] == "@") {
			found := setsAutocommit.FindStringSubmatch(phrase(rest))
			if found != nil && found[1] == "" {
				return statement{forbidden, "turning `autocommit` on"}
			}
		}
		if hasStatements && previous != "@" && previous != "." &&
			(commitsImplicitly(word, rest) || controlInCompound.MatchString(phrase(rest)) ||
				previous == ";" && beginsTransaction.MatchString(phrase(rest))) {
			return statement{forbidden, "`" + strings.ToUpper(word) + "` in a compound statement"}
		}
	}
	return statement{kind: opaque}
}

func classifyHead(head []string, dialect Dialect) statement {
	if dialect == MySQL && isCompound(head) {
		return classifyAll(head)
	}
	verb, rest := strings.ToLower(head[0]), head[1:]
	// take removes the next token if it is one of these keywords, and not the last one.
	take := func(words ...string) bool {
		is := len(rest) > 1 && slices.Contains(words, strings.ToLower(rest[0]))
		if is {
			rest = rest[1:]
		}
		return is
	}
	refused := func() statement { return statement{forbidden, "`" + strings.ToUpper(verb) + "`"} }
	named := func(kind statementKind) statement {
		if len(rest) != 1 {
			return refused()
		}
		name := strings.Trim(rest[0], "\"`")
		if dialect == MySQL || name == rest[0] {
			name = strings.ToLower(name)
		}
		return statement{kind, name}
	}
	switch verb {
	case "begin", "start", "commit", "end", "abort", "xa":
		return refused()
	case "prepare":
		if take("transaction") {
			return refused()
		}
	case "savepoint":
		return named(setSavepoint)
	case "release":
		take("savepoint")
		return named(release)
	case "rollback":
		if take("work", "transaction"); !take("to") {
			return refused()
		}
		take("savepoint")
		return named(rollbackTo)
	}
	switch {
	case dialect == Postgres:
	case commitsImplicitly(verb, head), verb == "load" && take("index"):
		return refused()
	case verb == "set" && take("password"):
		return statement{forbidden, "`SET PASSWORD`"}
	case verb == "set":
		return classifyAll(head)
	case verb == "call" || verb == "execute":
		return statement{kind: opaque}
	}
	return statement{}
}
