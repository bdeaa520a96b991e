package handfast

import (
	"regexp"
	"slices"
	"strings"

	"handfast/internal/conn"
	"handfast/internal/wire"
)

// In the order of leasedValues.
var placeholders = []string{"{{number}}", "{{deadline}}", "{{first}}", "{{index}}", "{{second}}"}

var placeholder = regexp.MustCompile(`\{\{(number|deadline|first|index|second)}}`)

type leasedValues [5]string

// splitStatement has a value between each two of its texts.
type splitStatement struct {
	texts  []string
	values []int
	bytes  int
}

type splitStatements []splitStatement

// boundStatements has each statement's text, followed by its parameters.
type boundStatements []splitStatements

// sessionTemplate has the statements of a lease for one resource.
type sessionTemplate struct {
	letter, database string
	closes           bool

	begin, prepare, commit, rollback, reset, decide, quickBegin splitStatements

	// Unless it is nil, a session may begin with it, and go on with this one after its guard.
	unguarded *sessionTemplate
	guard     splitStatements
	// Only an unguarded template has these.
	boundBegin, boundPrepare, boundDecide boundStatements
}

// splitTemplate returns nil for a template that cannot begin a session.
func splitTemplate(given wire.SessionTemplate) *sessionTemplate {
	session := given.Session
	if len(session.Begin) == 0 {
		return nil
	}
	template := &sessionTemplate{
		letter: given.Letter, database: session.Database, closes: session.Close,
		begin: split(session.Begin), prepare: split(session.Prepare), commit: split(session.Commit),
		rollback: split(session.Rollback), reset: split(session.Reset), decide: split(given.Decide),
		quickBegin: split(given.QuickBegin),
	}
	if faster := given.Unguarded; faster != nil {
		unguarded := *template
		unguarded.begin, unguarded.guard = split(faster.Begin), split(faster.Guard)
		unguarded.prepare, unguarded.decide = split(faster.Prepare), split(faster.Decide)
		unguarded.boundBegin = splitBound(faster.Bound.Begin)
		unguarded.boundPrepare = splitBound(faster.Bound.Prepare)
		unguarded.boundDecide = splitBound(faster.Bound.Decide)
		template.unguarded = &unguarded
	}
	return template
}

func split(statements []string) (all splitStatements) {
	for _, text := range statements {
		one := splitStatement{texts: placeholder.Split(text, -1), bytes: len(text)}
		for _, name := range placeholder.FindAllString(text, -1) {
			one.values = append(one.values, slices.Index(placeholders, name))
		}
		all = append(all, one)
	}
	return all
}

func splitBound(statements []wire.BoundStatement) (all boundStatements) {
	for _, one := range statements {
		all = append(all, split(append([]string{one.Text}, one.Params...)))
	}
	return all
}

func (all boundStatements) fill(values *leasedValues) []conn.Bound {
	filled := make([]conn.Bound, len(all))
	for at, one := range all {
		texts, isReused := one.fill(values), len(one[0].values) == 0
		filled[at] = conn.Bound{Text: texts[0], Params: texts[1:], IsReused: isReused}
	}
	return filled
}

// fill leaves out Begin, which is long, and seldom sent if there is a quickBegin.
func (t *sessionTemplate) fill(values *leasedValues) wire.Session {
	return wire.Session{
		Database: t.database, Close: t.closes,
		Prepare: t.prepare.fill(values), Commit: t.commit.fill(values),
		Rollback: t.rollback.fill(values), Reset: t.reset.fill(values),
	}
}

func (all splitStatements) fill(values *leasedValues) []string {
	filled := make([]string, len(all))
	for at, one := range all {
		if len(one.values) == 0 {
			filled[at] = one.texts[0]
			continue
		}
		var text strings.Builder
		text.Grow(one.bytes)
		for place, value := range one.values {
			text.WriteString(one.texts[place])
			text.WriteString(values[value])
		}
		text.WriteString(one.texts[len(one.values)])
		filled[at] = text.String()
	}
	return filled
}
