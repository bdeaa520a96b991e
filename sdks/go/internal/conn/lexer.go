package conn

import (
	"regexp"
	"strings"
)

// PostgreSQL continues a string, with its escapes, at a quote that follows a line break.
var continuation = regexp.MustCompile(`^[ \t\f\v]*(--[^\n\r]*)?[\n\r]([\s\v]|--[^\n\r]*[\n\r])*'`)

// lexer splits SQL into tokens as the database does, as far as that decides where statements end.
type lexer struct {
	rest    string
	dialect Dialect
	// Whether a backslash in a string does the opposite of the dialect's default.
	isInverted bool
}

// next returns a word, a quoted text with its quotes, or a sign. It returns "" at the end.
func (l *lexer) next() string {
	for l.rest != "" {
		if skipped := l.blank(); skipped > 0 {
			l.rest = l.rest[skipped:]
			continue
		}
		token := l.rest[:l.tokenLength()]
		l.rest = l.rest[len(token):]
		return token
	}
	return ""
}

// blank returns the length of the space or comment that comes next.
func (l *lexer) blank() int {
	text := l.rest
	switch {
	case text[0] <= ' ':
		return 1
	case l.dialect == Postgres && strings.HasPrefix(text, "--"):
		if end := strings.IndexAny(text, "\r\n"); end >= 0 {
			return end
		}
		return len(text)
	case l.dialect == Postgres && strings.HasPrefix(text, "/*"):
		return nestedCommentLength(text)
	case l.dialect == Postgres:
		return 0
	case text[0] == '#', strings.HasPrefix(text, "--") && (len(text) == 2 || text[2] <= ' '):
		return lengthThrough(text, 1, "\n")
	case strings.HasPrefix(text, "/*!"), strings.HasPrefix(text, "/*M!"):
		// The server runs what is inside, so only the two ends are comments.
		_, inside, _ := strings.Cut(text, "!")
		return len(text) - len(strings.TrimLeft(inside, "0123456789"))
	case strings.HasPrefix(text, "*/") && !strings.HasPrefix(text, "*/*"):
		return 2
	case strings.HasPrefix(text, "/*"):
		return lengthThrough(text, 2, "*/")
	}
	return 0
}

func (l *lexer) tokenLength() int {
	text, isPostgres := l.rest, l.dialect == Postgres
	switch first := text[0]; {
	case first == '"' && isPostgres, first == '`' && !isPostgres:
		return quotedLength(text, false)
	case first == '\'' || first == '"':
		return quotedLength(text, isPostgres == l.isInverted)
	case isPostgres && (first == 'e' || first == 'E') && strings.HasPrefix(text[1:], "'"):
		end := 0
		for opening := text[:2]; opening != ""; opening = continuation.FindString(text[end:]) {
			end += len(opening) - 1
			end += quotedLength(text[end:], true)
		}
		return end
	case isPostgres && first == '$':
		end := 1
		for end < len(text) && text[end] != '$' && isInWord(text[end]) {
			end++
		}
		if end == len(text) || text[end] != '$' || ('0' <= text[1] && text[1] <= '9') {
			return 1
		}
		return lengthThrough(text, end+1, text[:end+1])
	}
	end := 0
	for end < len(text) && isInWord(text[end]) {
		end++
	}
	return max(end, 1)
}

func isInWord(c byte) bool {
	return c == '_' || c == '$' || c >= 0x80 || ('0' <= c && c <= '9') ||
		('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
}

// lengthThrough returns the length up to the end of the mark, or all of it if that is missing.
func lengthThrough(text string, from int, mark string) int {
	if at := strings.Index(text[from:], mark); at >= 0 {
		return from + at + len(mark)
	}
	return len(text)
}

func quotedLength(text string, hasBackslashes bool) int {
	for at := 1; at < len(text); at++ {
		isQuote := text[at] == text[0]
		switch {
		case hasBackslashes && text[at] == '\\',
			isQuote && strings.HasPrefix(text[at+1:], text[:1]):
			at++
		case isQuote:
			return at + 1
		}
	}
	return len(text)
}

func nestedCommentLength(text string) int {
	depth := 0
	for at := 0; at+1 < len(text); at++ {
		switch text[at : at+2] {
		case "/*":
			depth, at = depth+1, at+1
		case "*/":
			if depth, at = depth-1, at+1; depth == 0 {
				return at + 1
			}
		}
	}
	return len(text)
}
