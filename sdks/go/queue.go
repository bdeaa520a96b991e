package handfast

import (
	"strings"
	"time"

	"handfast/internal/wire"
)

const queueConcurrencyMax = 10_000

// QueueOptions describe the queue of a saga. Set either field, or both.
type QueueOptions struct {
	// Key divides the runs, as in "{{input.tenant}}". Workers serve the keys in turn. Without it,
	// all runs have the same key.
	Key Template `api:"key"`
	// Concurrency is the most runs of one key that have begun and not ended, up to 10,000.
	Concurrency int `api:"concurrency"`
}

func (d *declaration) checkQueue() {
	if limit := d.config.Queue.Concurrency; limit < 0 || limit > queueConcurrencyMax {
		d.mistake("the Concurrency of its Queue must be from 1 to %d", queueConcurrencyMax)
	}
}

// WithDelay returns the same saga, whose starts have this Delay. See [SagaRun].
func (s *Saga[In]) WithDelay(delay time.Duration) *Saga[In] {
	delayed := *s
	delayed.startDelay = delay
	return &delayed
}

// QueuedRun says why a run has not begun. It has called nothing, and holds no lock.
type QueuedRun struct {
	// Since is when it was started.
	Since time.Time
	// Locks are those for which it waits.
	Locks []string
	// Key is its key in its saga's Queue, or empty.
	Key string
	// DelayedUntil is when its Delay ends. It is zero if the run has none.
	DelayedUntil time.Time
}

func queuedRunOf(queued *wire.QueuedRun) *QueuedRun {
	run := &QueuedRun{Since: time.UnixMilli(queued.Since), Locks: queued.Locks, Key: queued.Key}
	if queued.DelayedUntil != 0 {
		run.DelayedUntil = time.UnixMilli(queued.DelayedUntil)
	}
	return run
}

func describeQueued(queued *wire.QueuedRun) string {
	text := "it is queued"
	if len(queued.Locks) > 0 {
		text += " for `" + strings.Join(queued.Locks, "`, `") + "`"
	}
	if queued.Key != "" {
		text += " under the key `" + queued.Key + "`"
	}
	if queued.DelayedUntil != 0 {
		end := time.UnixMilli(queued.DelayedUntil).UTC()
		text += ", with a delay until " + end.Format(time.RFC3339)
	}
	return text
}
