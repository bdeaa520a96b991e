package handfast

import (
	"testing"
	"time"
)

func TestRowsAreBlankedAfterThreeDaysUnlessTheyAreKept(t *testing.T) {
	keeping := WorkerConfig{KeepBarrierRows: true}
	if (WorkerConfig{}).blankAfter() != 72*time.Hour || keeping.blankAfter() != 0 {
		t.Fail()
	}
}
