package conn

import (
	"slices"
	"strings"
)

var (
	rowVerbs = []string{"insert", "update", "delete", "merge", "replace"}
	// A procedure counts, because its text is not known.
	otherWriteVerbs = []string{
		"alter", "call", "copy", "create", "drop", "load", "rename", "truncate",
	}
)

// IsWrite reports whether a text has a statement that changes data. It does not see a function
// that writes, in a SELECT.
func IsWrite(sql string, dialect Dialect) bool {
	tokens := lexer{rest: sql, dialect: dialect}
	verb, previous := "", ""
	for token := tokens.next(); token != ""; token = tokens.next() {
		word := strings.ToLower(token)
		switch {
		case word == ";":
			verb = ""
		case verb == "":
			verb = word
			if slices.Contains(rowVerbs, verb) || slices.Contains(otherWriteVerbs, verb) ||
				(verb == "do" && dialect == Postgres) {
				return true
			}
		case verb == "with" && (previous == "(" || previous == ")"):
			// A function, such as replace(), has the name of a statement.
			ahead := tokens
			if slices.Contains(rowVerbs, word) && ahead.next() != "(" {
				return true
			}
		}
		previous = word
	}
	return false
}
