package guesses

import (
	"bytes"
	"reflect"
	"runtime/debug"
	"testing"
)

func TestTheHiddenFieldsOfALibraryMayBeLeftOut(t *testing.T) {
	// The binary of a test has no list of its modules.
	original := libraryModules
	defer func() { libraryModules = original }()
	buffer := reflect.TypeFor[bytes.Buffer]()
	for version, expected := range map[string]bool{"v1.0.0": true, "(devel)": false} {
		libraryModules = func() []*debug.Module {
			return []*debug.Module{{Path: "bytes", Version: version}}
		}
		if MayBeLeftOut(buffer, buffer.Field(0)) != expected {
			t.Error(version)
		}
	}
}

func TestOtherConditionsLeaveANilSliceEmpty(t *testing.T) {
	for _, condition := range []string{
		"ran(rows)", "refused(rows)", "size(rows) == 0", "input.rows == null", "arrows == null",
		"rows[0] == null", "null == rows[0]",
	} {
		if TestsForNull([]string{condition}, "rows") {
			t.Error(condition)
		}
	}
}

func TestAListThatMayBeMissingStaysOmitted(t *testing.T) {
	if NamesList([]string{"input.lines", "input.notes has(input.notes)"}, "input.notes") {
		t.Error("it would be written")
	}
}
