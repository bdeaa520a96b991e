package conn

import (
	"reflect"
	"slices"
	"strconv"
)

// IsConflict reports whether err has a serialization failure or a deadlock in it.
func IsConflict(err error) bool {
	return hasCode(err, func(code string) bool {
		return slices.Contains([]string{"40001", "40P01", "1020", "1213", "1614"}, code)
	})
}

// IsCheckViolation reports whether err has the violation of a CHECK constraint in it.
func IsCheckViolation(err error) bool {
	return hasCode(err, func(code string) bool {
		return slices.Contains([]string{"23514", "4025", "3819"}, code)
	})
}

// IsMissingTable reports whether err says that a statement's table does not exist.
func IsMissingTable(err error) bool {
	return hasCode(err, func(code string) bool { return code == "42P01" || code == "1146" })
}

// IsMissingRight reports whether err says that the user may not run a statement.
func IsMissingRight(err error) bool {
	return hasCode(err, func(code string) bool { return code == "42501" || code == "1142" })
}

// IsOutsideTransaction reports whether a statement on a savepoint has found no transaction.
func IsOutsideTransaction(err error) bool {
	return hasCode(err, func(code string) bool { return code == "25P01" || code == "1305" })
}

// IsNullRefused reports whether MariaDB or MySQL has refused NULL for a column.
func IsNullRefused(err error) bool {
	return hasCode(err, func(code string) bool { return code == "1048" })
}

// NeedsFullBegin reports whether MariaDB has refused a lease's quick_begin, without any effect.
func NeedsFullBegin(err error) bool {
	return hasCode(err, func(code string) bool { return code == "1231" || code == "1243" })
}

// IsRefusedCommit reports whether PostgreSQL has answered a commit with a rollback: for bad data, a
// constraint, an earlier error, a conflict or a trigger. Other errors can come after the commit,
// as the timeout 25P04 does.
func IsRefusedCommit(err error) bool {
	return hasCode(err, func(code string) bool {
		isOfClass := len(code) == 5 && slices.Contains([]string{"22", "23", "40", "P0"}, code[:2])
		return isOfClass && code != "40003" ||
			slices.Contains([]string{"25006", "25P02", "25P03"}, code)
	})
}

func hasCode(err error, matches func(code string) bool) bool {
	if err == nil {
		return false
	}
	if matches(codeOf(err)) {
		return true
	}
	switch wrapper := err.(type) {
	case interface{ Unwrap() error }:
		return hasCode(wrapper.Unwrap(), matches)
	case interface{ Unwrap() []error }:
		inner := wrapper.Unwrap()
		return slices.ContainsFunc(inner, func(err error) bool { return hasCode(err, matches) })
	}
	return false
}

// codeOf returns PostgreSQL's SQLSTATE, or MySQL's error number.
func codeOf(err error) string {
	if coded, ok := err.(interface{ SQLState() string }); ok {
		return coded.SQLState()
	}
	// MySQL's driver has no method for it, and this module must not import that driver.
	value := reflect.Indirect(reflect.ValueOf(err))
	if value.Kind() != reflect.Struct || value.Type().Name() != "MySQLError" {
		return ""
	}
	if number := value.FieldByName("Number"); number.CanUint() {
		return strconv.FormatUint(number.Uint(), 10)
	}
	return ""
}
