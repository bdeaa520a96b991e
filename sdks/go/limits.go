package handfast

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"strconv"
	"time"

	"handfast/internal/wire"
)

// StepLimit limits the calls of a saga's step or delivery, over all runs, versions and workers.
// A call that waits for it uses no attempts and no time. Undos are not limited, and a change needs
// no new version of the saga. Set either field, or both.
type StepLimit struct {
	// Concurrency is the most calls at once, up to 10,000.
	Concurrency int `api:"concurrency"`
	// Rate is the most calls in a time, such as "5/s", "100/m" or "10/30s".
	Rate string `api:"rate"`
}

// RetryLaterError is the error that [RetryLater] returns.
type RetryLaterError struct{ After time.Duration }

func (e *RetryLaterError) Error() string { return "retry after " + e.After.String() }

// RetryLater returns the error with which a saga's function or a handler asks to be called again
// after a time, which the node honours up to the run's deadline. Its transaction is rolled back.
// That uses none of a step's attempts. Wrap the error to add a reason:
//
//	return fmt.Errorf("the quota is used up: %w", handfast.RetryLater(30*time.Second))
func RetryLater(after time.Duration) error { return &RetryLaterError{after} }

// afterMs is never 0, which a result would omit.
func (e *RetryLaterError) afterMs() int64 {
	return milliseconds(max(e.After, time.Millisecond))
}

// write responds as for a step in progress. After `not-started` or a 429, the node would leave out
// the undo of an external step, which may have done a part of its work.
func (e *RetryLaterError) write(w http.ResponseWriter) {
	w.Header().Set("Retry-After", strconv.FormatFloat(float64(e.afterMs())/1000, 'f', -1, 64))
	w.Header().Set(headerAnswer, "in-progress")
	reject(425, "retry_later", "The handler asks to be called later.", e.Error()).write(w)
}

// comparedSaga has the part of a stored saga that `:compare` ignores.
type comparedSaga struct {
	Definition struct {
		Defaults wire.Defaults `json:"defaults"`
	} `json:"definition"`
}

func (d *declaration) hasLimitsOf(saga comparedSaga) bool {
	own, stored := map[string]StepLimit{}, map[string]StepLimit{}
	for _, branch := range d.branches {
		if branch.Limit != (StepLimit{}) {
			own[branch.Name] = branch.Limit
		}
	}
	for step, options := range saga.Definition.Defaults.Steps {
		if options.Limit != nil {
			stored[step] = StepLimit(*options.Limit)
		}
	}
	return maps.Equal(own, stored)
}

// storeLimits only warns if the token may not store sagas, because it may run a stored version.
func (s *sagaSet) storeLimits(ctx context.Context, c *Client, d *declaration) error {
	err := d.send(ctx, c, "PUT", "", new(any))
	if problem, ok := errors.AsType[*ProblemError](err); ok && problem.Status == 403 {
		const warning = "handfast: the node keeps other limits of steps: " +
			"apply the saga with the role `operate`"
		s.logger().Warn(warning, "saga", d.label(), "error", err)
		return nil
	}
	return err
}
