package conn

import (
	"fmt"
	"testing"
)

// MySQLError stands for the driver's type of that name.
type MySQLError struct{ Number uint16 }

func (*MySQLError) Error() string { return "an error of the server" }

func TestMariaDBsSerializationFailureIsAConflict(t *testing.T) {
	for number, isConflict := range map[uint16]bool{1020: true, 1062: false} {
		if IsConflict(fmt.Errorf("wrapped: %w", &MySQLError{number})) != isConflict {
			t.Errorf("IsConflict of %d is not %v", number, isConflict)
		}
	}
}

type stateError string

func (e stateError) Error() string    { return string(e) }
func (e stateError) SQLState() string { return string(e) }

func TestAnErrorThatCanFollowACommitIsNoRefusal(t *testing.T) {
	states := map[stateError]bool{"25P03": true, "25P04": false, "40003": false}
	for state, isRefused := range states {
		if IsRefusedCommit(state) != isRefused {
			t.Errorf("IsRefusedCommit of %s is not %v", state, isRefused)
		}
	}
}
