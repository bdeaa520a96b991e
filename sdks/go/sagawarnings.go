package handfast

import (
	"fmt"
	"log/slog"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"handfast/internal/guesses"
	"handfast/internal/wire"
)

const (
	lossWarning = "handfast: an output is recorded as its JSON, which differs from the value " +
		"that the step has returned"
	clockWarning = "handfast: a default is near the current time. If it comes from the clock, " +
		"send the field, or else each step and undo may get another value"
)

// warningKey identifies a warning about the input or about a branch's output.
type warningKey struct{ message, valueName string }

// warnOnce logs a warning that each run would otherwise repeat.
func (d *declaration) warnOnce(logger *slog.Logger, message, valueName string, attributes ...any) {
	if _, isLogged := d.warnings.LoadOrStore(warningKey{message, valueName}, nil); !isLogged {
		logger.With("saga", d.label()).Warn(message, attributes...)
	}
}

func (d *declaration) warnOfDefaults(logger *slog.Logger, valueName string, nearNow []string) {
	if len(nearNow) > 0 {
		d.warnOnce(logger, clockWarning, valueName, "fields", nearNow)
	}
}

const nullTestFormat = "a condition compares `%[1]s` with null, which is also its output " +
	"if it is done and returns nil. To test the step, write `refused(%[1]s)` or `ran(%[1]s)`"

func (d *declaration) warnOfNullTests(logger *slog.Logger) {
	for _, branch := range d.branches {
		if d.hasUnclearNullTest(branch.Name) {
			message := fmt.Sprintf(nullTestFormat, nameInCondition(branch.Name))
			logger.Warn("handfast: "+message, "saga", d.label())
		}
	}
}

// hasUnclearNullTest reports whether a condition would take this step, if it is done, for a
// refused one.
func (d *declaration) hasUnclearNullTest(step string) bool {
	served, isFunction := d.functions[step]
	// Beside ran(step), null clearly means the step's value.
	unclear := slices.DeleteFunc(slices.Clone(d.conditions()), func(condition string) bool {
		return strings.Contains(condition, "ran("+nameInCondition(step)+")")
	})
	return isFunction && served.output.mayBeNil() && guesses.TestsForNull(unclear, step)
}

var identifier = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// nameInCondition differs from a template's name, because a condition reads `a-b` as a subtraction.
func nameInCondition(branch string) string {
	if identifier.MatchString(branch) {
		return branch
	}
	return `outputs["` + branch + `"]`
}

func (r *reference) mayBeNil() bool {
	switch r.outType.Kind() {
	case reflect.Pointer, reflect.Interface, reflect.Map, reflect.Slice:
		return !r.isList
	}
	return false
}

func (d *declaration) logFindings(logger *slog.Logger, findings []wire.SagaFinding) {
	for _, finding := range findings {
		attributes := []any{"saga", d.label(), "code", finding.Code}
		if finding.Branch != "" {
			attributes = append(attributes, "branch", finding.Branch)
		}
		attributes = append(attributes, "message", finding.Message)
		if finding.Better != "" {
			attributes = append(attributes, "better", finding.Better)
		}
		logger.Warn("handfast: lint has a finding in a saga", attributes...)
	}
}
