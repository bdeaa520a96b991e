package handfast

import (
	"errors"
	"fmt"
	"reflect"

	"handfast/internal/values"
)

// checkExplicitForms refuses, in a saga with an edition, the forms whose meaning the SDK otherwise
// guesses from the text of an expression.
func (d *declaration) checkExplicitForms() error {
	if !d.defaults.needsExplicitForm {
		return nil
	}
	var found []error
	checkLists := func(t reflect.Type, root string) {
		for _, path := range values.OmittedLists(t, root, d.lists()) {
			const format = "saga %s: a ForEach needs `%s`, which JSON leaves out if it is empty: " +
				"remove omitempty and omitzero from its tag, " +
				"or give the branch an If with has(%[2]s)"
			found = append(found, mistake(format, d.label(), path))
		}
	}
	checkLists(d.inputType, "input")
	for _, branch := range d.branches {
		served, isFunction := d.functions[branch.Name]
		if !isFunction || served.output.isList {
			continue
		}
		outType := served.output.outType
		checkLists(outType, branch.Name)
		if outType.Kind() == reflect.Slice &&
			values.IsNothing(reflect.Zero(outType).Interface(), branch.Name, d.conditions) {
			const format = "saga %s: a condition compares `%s` with null, but a nil slice " +
				"arrives as an empty list: write `ran(%[2]s)` or `size(%[2]s) == 0`"
			found = append(found, mistake(format, d.label(), nameInCondition(branch.Name)))
		}
		mayNotRun := branch.If != "" || branch.OnRefusal == "continue"
		if mayNotRun && d.hasUnclearNullTest(branch.Name) {
			message := fmt.Sprintf(nullTestFormat, nameInCondition(branch.Name))
			found = append(found, mistake("saga %s: %s", d.label(), message))
		}
	}
	return errors.Join(found...)
}

// nullTestSources returns the conditions that can turn a step's nil slice into null.
func (d *declaration) nullTestSources() []string {
	if d.defaults.needsExplicitForm {
		return nil
	}
	return d.conditions()
}
