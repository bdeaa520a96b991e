package handfast

import (
	"errors"
	"fmt"
	"reflect"

	"handfast/internal/values"
)

// checkExplicitForms refuses the forms whose meaning the SDK would have to guess from the text of
// an expression. It is for a version that is about to be stored, since older ones have such forms.
func (d *declaration) checkExplicitForms() error {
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
			values.IsNothing(reflect.Zero(outType).Interface(), branch.Name, d.conditions()) {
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
