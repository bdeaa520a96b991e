package handfast

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	"handfast/internal/sqltext"
	"handfast/internal/transport"
	"handfast/internal/values"
	"handfast/internal/wire"
)

const (
	blankRowsAfter = 3 * 24 * time.Hour
	// The node relies on this time when it lets a run continue after a restore.
	blankedRowsKept = 14 * 24 * time.Hour
	// The `seen_ms` of a blanked row is this plus the time of its blanking.
	blankedBaseMs int64 = 1e15
	// The node's limit for one request. So few rows are also changed without a long lock.
	oldRowsPerBatch     = 200
	pauseBetweenBatches = 50 * time.Millisecond
	// An output outlives its time by at most a quarter.
	passesPerPeriod = 4
	// After a failure, and after the start, so that a worker that keeps crashing reads no table.
	shortPassPause = time.Minute
)

// rowKey has the columns in whose order the barrier's rows are read.
type rowKey struct {
	seenMs int64
	wire.BarrierRow
}

// barrierTable is the table handfast_barrier in the database of a worker's functions.
type barrierTable interface {
	installIfMissing(ctx context.Context) error
	keysAfter(ctx context.Context, last rowKey, untilMs int64) ([]rowKey, error)
	// changeRows runs a statement for each row, whose key follows the other arguments.
	changeRows(ctx context.Context, name string, rows []wire.BarrierRow, args ...any) error
}

// blankAfter is the time from a run's end to the blanking of its rows, and zero for never.
func (c WorkerConfig) blankAfter() time.Duration {
	if c.KeepBarrierRows {
		return 0
	}
	return cmp.Or(c.RemoveBarrierRowsAfter, blankRowsAfter)
}

// keepRemovingOldRows blanks the outputs in the barrier's rows of the worker's steps, once the node
// says that their runs have ended, because outputs often have personal data. The rows stay for two
// more weeks, so that a node that is restored from a backup repeats no step.
func (w *Worker) keepRemovingOldRows() {
	var tables []barrierTable
	after := w.config.blankAfter()
	query := wire.EndedStepsQuery{EndedFor: after.Milliseconds()}
	for _, d := range w.sagas.all {
		query.Sagas = append(query.Sagas, d.config.Name)
		for _, served := range d.functions {
			if served.database != nil && !slices.Contains(tables, served.database) {
				tables = append(tables, served.database)
			}
		}
	}
	pause := min(after/passesPerPeriod, shortPassPause)
	for len(tables) > 0 && transport.Sleep(w.taking, pause) {
		pause = after / passesPerPeriod
		for _, table := range tables {
			for _, query.Purpose = range []string{"blank", "delete"} {
				period, err := w.passOver(table, query)
				if err == nil {
					pause = min(pause, period/passesPerPeriod)
				} else if w.taking.Err() == nil {
					const warning = "handfast: the barrier's old outputs or rows stay"
					w.logger().Warn(warning, "error", err)
					pause = min(pause, shortPassPause)
				}
			}
		}
		pause = max(pause, time.Second)
	}
}

// passOver blanks or deletes a table's old rows. It returns the time after which the node lets rows
// be blanked.
func (w *Worker) passOver(table barrierTable, query wire.EndedStepsQuery) (time.Duration, error) {
	path := "/v1/workers/" + url.PathEscape(w.sagas.all[0].resource()) + "/ended-steps"
	var last rowKey
	untilMs := blankedBaseMs
	if query.Purpose == "delete" {
		last.seenMs = blankedBaseMs
		untilMs += time.Now().Add(-blankedRowsKept).UnixMilli()
	}
	for transport.Sleep(w.taking, pauseBetweenBatches) {
		keys, err := table.keysAfter(w.taking, last, untilMs)
		if err != nil {
			return 0, err
		}
		query.Rows = make([]wire.BarrierRow, len(keys))
		for at, key := range keys {
			query.Rows[at] = key.BarrierRow
		}
		var ended wire.EndedSteps
		if err := w.client.send(w.taking, "POST", path, query, &ended); err != nil {
			return 0, err
		}
		if query.Purpose == "delete" {
			err = table.changeRows(w.taking, "remove", ended.Rows)
		} else {
			seenMs := blankedBaseMs + time.Now().UnixMilli()
			err = table.changeRows(w.taking, "blank", ended.Rows, []byte(values.Omitted), seenMs)
		}
		if err != nil || len(keys) < oldRowsPerBatch {
			return time.Duration(ended.EndedFor) * time.Millisecond, err
		}
		last = keys[len(keys)-1]
	}
	return 0, w.taking.Err()
}

func (d *Database[T]) keysAfter(ctx context.Context, last rowKey, untilMs int64) ([]rowKey, error) {
	var keys []rowKey
	read := func(scan func(...any) error) error {
		var key rowKey
		err := scan(&key.seenMs, &key.GID, &key.Branch)
		keys = append(keys, key)
		return err
	}
	err := d.inLocal(ctx, func(l *local[T]) error {
		statement := sqltext.Barrier[string(l.dialect)]["keys_after"][0]
		return l.conn.ScanAll(ctx, statement, read,
			last.seenMs, untilMs, last.seenMs, last.GID, last.Branch, oldRowsPerBatch)
	})
	return keys, err
}

func (d *Database[T]) changeRows(
	ctx context.Context, name string, rows []wire.BarrierRow, args ...any,
) error {
	if len(rows) == 0 {
		return nil
	}
	return d.inLocal(ctx, func(l *local[T]) error {
		statement := sqltext.Barrier[string(l.dialect)][name][0]
		for _, row := range rows {
			all := slices.Concat(args, []any{row.GID, row.Branch})
			if _, err := l.conn.Exec(ctx, statement, all...); err != nil {
				return err
			}
		}
		return nil
	})
}
