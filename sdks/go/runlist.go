package handfast

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"handfast/internal/wire"
)

// Labels are texts, by name, with which a transaction can be found. They are never templates. A
// transaction has at most 8, of at most 256 bytes each; an empty text leaves its label out.
type Labels map[string]string

func (l *Labels) isEmpty() bool { return l == nil || len(*l) == 0 }

// RunFilter selects the transactions that match all of its fields that are set.
type RunFilter struct {
	// Saga is "order" for all versions, or "order@3" for one.
	Saga string
	// State is the name of a state, or "open", "in-doubt", "queued", "stuck" or "retrying".
	State string
	// Prefix is the start of the gid.
	Prefix   string
	Resource string
	Labels   Labels
	// Since (inclusive) and Until (exclusive) limit the time of the last change.
	Since, Until time.Time
}

// RunSummary is a transaction in a list.
type RunSummary struct {
	GID   string
	State string
	// Saga is a name with its version, such as "order@3", or empty.
	Saga      string
	Labels    Labels
	ChangedAt time.Time
	// Stuck says that it needs an operator, and Restarted that an operator has begun a next try.
	Stuck, Restarted bool
	// Steps has up to four branches that an open run is at, the failing ones first.
	Steps []CurrentStep
	// Queued is nil unless the run waits to begin. Its State is "running" then.
	Queued *QueuedRun
}

// CurrentStep is a branch that is being called, waits, or is stuck.
type CurrentStep struct {
	Branch string
	// Verb is the call that is due, such as "do" or "undo", or else "wait".
	Verb string
	// Failure is nil unless that call is failing.
	Failure *StepFailure
}

// StepFailure is the last failure of a call.
type StepFailure struct {
	FailedAttempts int
	At             time.Time
	// Message is for people.
	Message string
	// Worker and Function are empty if they are not known.
	Worker, Function string
}

// ListRuns yields the transactions that match, the newest first, and reads pages as it needs them.
// Runs that change meanwhile come last, unless they have come already.
// An error is the last item. It matches [ErrUnreachable] also if the list may lack runs, because a
// node of the cluster is away.
func (c *Client) ListRuns(ctx context.Context, filter RunFilter) iter.Seq2[RunSummary, error] {
	return func(yield func(RunSummary, error) bool) {
		var unchecked []string
		var recheck string
		isListed := map[string]bool{}
		for query := filter.query(); ; {
			var page wire.TransactionPage
			path := "/v1/transactions?" + query.Encode()
			if err := c.send(ctx, "GET", path, nil, &page); err != nil {
				yield(RunSummary{}, err)
				return
			}
			for _, line := range page.Transactions {
				if !isListed[line.GID] && !yield(summaryOf(line), nil) {
					return
				}
				isListed[line.GID] = true
			}
			unchecked = append(unchecked, page.Unchecked...)
			recheck = cmp.Or(recheck, page.Recheck)
			if page.Next == "" {
				page.Next, recheck = recheck, ""
			}
			if page.Next == "" {
				break
			}
			query.Set("after", page.Next)
		}
		if len(unchecked) > 0 {
			slices.Sort(unchecked)
			causes := strings.Join(slices.Compact(unchecked), "; ")
			const format = "%w: the list may lack runs (%s): read it again later"
			yield(RunSummary{}, fmt.Errorf(format, ErrUnreachable, causes))
		}
	}
}

func (f RunFilter) query() url.Values {
	query := url.Values{}
	for name, text := range map[string]string{
		"saga": f.Saga, "state": f.State, "prefix": f.Prefix, "resource": f.Resource,
	} {
		if text != "" {
			query.Set(name, text)
		}
	}
	for name, bound := range map[string]time.Time{"since_ms": f.Since, "until_ms": f.Until} {
		if !bound.IsZero() {
			query.Set(name, strconv.FormatInt(max(0, bound.UnixMilli()), 10))
		}
	}
	for name, text := range f.Labels {
		query.Add("label", name+"="+text)
	}
	return query
}

func summaryOf(line wire.TransactionLine) RunSummary {
	run := RunSummary{
		GID: line.GID, State: line.State, Saga: line.Saga, Labels: line.Labels,
		ChangedAt: time.UnixMilli(line.ChangedAt), Stuck: line.Stuck, Restarted: line.Restarted,
	}
	if line.Queued != nil {
		run.Queued = queuedRunOf(line.Queued)
	}
	for _, step := range line.Steps {
		current := CurrentStep{Branch: step.Branch, Verb: step.Verb}
		if failure := step.Failure; failure != nil {
			current.Failure = &StepFailure{
				FailedAttempts: failure.FailedAttempts, At: time.UnixMilli(failure.At),
				Message: failure.Message, Worker: failure.Worker, Function: failure.Function,
			}
		}
		run.Steps = append(run.Steps, current)
	}
	return run
}
