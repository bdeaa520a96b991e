package handfast

import (
	"context"
	"net/url"
	"slices"
	"time"

	"handfast/internal/sqltext"
	"handfast/internal/transport"
	"handfast/internal/wire"
)

const (
	// The node's limit for one request. So few rows are also deleted without a long lock.
	oldRowsPerBatch     = 200
	pauseBetweenBatches = 50 * time.Millisecond
	// A row outlives its time by at most a quarter.
	passesPerPeriod = 4
)

// barrierTable is the table handfast_barrier in the database of a worker's functions.
type barrierTable interface {
	installIfMissing(ctx context.Context) error
	keysAfter(ctx context.Context, gid string) ([]wire.BarrierRow, error)
	removeRows(ctx context.Context, rows []wire.BarrierRow) error
}

// keepRemovingOldRows removes the barrier's rows of the worker's steps, once the node says that
// their runs have ended. The rows hold the steps' outputs, and those often have personal data.
func (w *Worker) keepRemovingOldRows() {
	var tables []barrierTable
	query := wire.EndedStepsQuery{EndedFor: w.config.RemoveBarrierRowsAfter.Milliseconds()}
	for _, d := range w.sagas.all {
		query.Sagas = append(query.Sagas, d.config.Name)
		for _, served := range d.functions {
			if served.database != nil && !slices.Contains(tables, served.database) {
				tables = append(tables, served.database)
			}
		}
	}
	for pause := time.Duration(0); transport.Sleep(w.taking, pause); {
		pause = max(w.config.RemoveBarrierRowsAfter/passesPerPeriod, time.Second)
		for _, table := range tables {
			err := w.removeEnded(table, query)
			if err != nil && w.taking.Err() == nil {
				w.logger().Warn("handfast: the barrier's old rows are not removed", "error", err)
				pause = min(pause, time.Minute)
			}
		}
	}
}

// removeEnded makes one pass over a table.
func (w *Worker) removeEnded(table barrierTable, query wire.EndedStepsQuery) error {
	path := "/v1/workers/" + url.PathEscape(w.sagas.all[0].resource()) + "/ended-steps"
	for lastGID := ""; transport.Sleep(w.taking, pauseBetweenBatches); {
		rows, err := table.keysAfter(w.taking, lastGID)
		if err != nil || len(rows) == 0 {
			return err
		}
		// The last gid may have further rows, so it begins the next batch, unless it is alone.
		if cut := rows[len(rows)-1].GID; len(rows) == oldRowsPerBatch && rows[0].GID != cut {
			rows = slices.DeleteFunc(rows, func(row wire.BarrierRow) bool { return row.GID == cut })
		}
		query.Rows, lastGID = rows, rows[len(rows)-1].GID
		var ended wire.EndedSteps
		if err := w.client.send(w.taking, "POST", path, query, &ended); err != nil {
			return err
		}
		if err := table.removeRows(w.taking, ended.Rows); err != nil {
			return err
		}
	}
	return nil
}

func (d *Database[T]) keysAfter(ctx context.Context, gid string) (rows []wire.BarrierRow, _ error) {
	read := func(scan func(...any) error) error {
		var row wire.BarrierRow
		err := scan(&row.GID, &row.Branch)
		rows = append(rows, row)
		return err
	}
	err := d.inLocal(ctx, func(l *local[T]) error {
		statement := sqltext.Barrier[string(l.dialect)]["keys_after"][0]
		return l.conn.ScanAll(ctx, statement, read, gid, oldRowsPerBatch)
	})
	return rows, err
}

func (d *Database[T]) removeRows(ctx context.Context, rows []wire.BarrierRow) error {
	if len(rows) == 0 {
		return nil
	}
	return d.inLocal(ctx, func(l *local[T]) error {
		statement := sqltext.Barrier[string(l.dialect)]["remove"][0]
		for _, row := range rows {
			if _, err := l.conn.Exec(ctx, statement, row.GID, row.Branch); err != nil {
				return err
			}
		}
		return nil
	})
}
