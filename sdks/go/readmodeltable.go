package handfast

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"handfast/internal/conn"
	"handfast/internal/sqltext"
)

// The table handfast_projection has a row for each version of a read model. The transaction that
// makes a version `swapping` ends all earlier versions. The views follow in another transaction,
// because MySQL cannot change them in the same one; after a crash, they are changed again.
const (
	versionBuilding = "building"
	versionSwapping = "swapping"
	versionLive     = "live"
	versionReplaced = "replaced"
)

// Names become part of statements. With its version, a table's name must fit into 63 bytes.
var projectionName = regexp.MustCompile(`^[a-z][a-z0-9_]{0,47}$`)

type versionRow struct {
	name     string
	version  int
	position int64
	state    string
	tables   []string
}

// projectionTable is handfast_projection on one connection, as one version sees it.
type projectionTable struct {
	raw     conn.Raw
	dialect conn.Dialect
	config  *ReadModelConfig
}

func (m *ReadModel[T]) tableOn(raw conn.Raw, dialect conn.Dialect) projectionTable {
	return projectionTable{raw, dialect, &m.config}
}

// openVersion returns the version's row. If there is none, it creates the row and the tables.
func (m *ReadModel[T]) openVersion(ctx context.Context) (row versionRow, _ error) {
	err := m.changeSchema(ctx, func(t projectionTable) error {
		if err := t.installIfMissing(ctx); err != nil {
			return err
		}
		exists, err := t.checkOthers(ctx)
		if err == nil && !exists {
			err = t.create(ctx)
		}
		if err == nil {
			row, err = t.lock(ctx)
		}
		return err
	})
	if err == nil && !slices.Equal(row.tables, m.config.Tables) {
		const format = "%w: this version of `%s` has other Tables: raise its Version"
		err = fmt.Errorf(format, ErrReadModelMismatch, m.config.Name)
	}
	return row, err
}

// swapViews gives the views to this version, and drops the tables of earlier versions.
func (m *ReadModel[T]) swapViews(ctx context.Context) error {
	return m.changeSchema(ctx, func(t projectionTable) error {
		if row, err := t.lock(ctx); err != nil || row.state != versionSwapping {
			return err
		}
		for _, view := range m.config.Tables {
			table := versionedTable(view, m.config.Version)
			if err := t.run(ctx, "show", "{view}", view, "{table}", table); err != nil {
				return err
			}
		}
		earlier, err := t.rows(ctx, "earlier")
		if err != nil {
			return err
		}
		for _, old := range earlier {
			if err := t.dropVersion(ctx, old); err != nil {
				return err
			}
		}
		return t.run(ctx, "finish")
	})
}

// changeSchema runs change in a transaction during which no other read model changes its tables.
func (m *ReadModel[T]) changeSchema(ctx context.Context, change func(projectionTable) error) error {
	taken, dialect, err := m.database.take(ctx)
	if err != nil {
		return err
	}
	// In MySQL, the lock and its timeout belong to the connection.
	defer taken.Destroy()
	t := m.tableOn(taken, dialect)
	alone := t.statements("alone")
	settings, takeLock := alone[:len(alone)-1], alone[len(alone)-1]
	err = conn.Send(ctx, taken, dialect, slices.Concat(t.statements("begin"), settings)...)
	if err != nil {
		return err
	}
	var granted int
	if err := taken.Scan(ctx, takeLock, nil, &granted); err != nil {
		return err
	}
	if granted != 1 {
		return errors.New("handfast: another read model is changing its tables")
	}
	if err := change(t); err != nil {
		return err
	}
	return conn.Send(ctx, taken, dialect, "COMMIT")
}

func versionedTable(name string, version int) string {
	return fmt.Sprintf("%s__v%d", name, version)
}

// readCommitted makes sure that what is read after the wait for the row's lock is new.
func (t projectionTable) readCommitted(ctx context.Context) error {
	if t.dialect != conn.Postgres {
		return nil
	}
	return conn.Send(ctx, t.raw, t.dialect, "SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
}

func (t projectionTable) installIfMissing(ctx context.Context) error {
	missing, err := missingSchema(ctx, t.raw, t.dialect, t.statements("schema"))
	if err != nil {
		return err
	}
	return explainMissingRight(conn.Send(ctx, t.raw, t.dialect, missing...), t.dialect)
}

func (t projectionTable) create(ctx context.Context) error {
	// In MySQL, a crash may have left the tables.
	if err := t.dropTables(ctx, t.config.Tables, t.config.Version); err != nil {
		return err
	}
	for at, statement := range t.config.Create {
		if _, err := t.raw.Exec(ctx, statement); err != nil {
			return mistake("Create[%d] of the read model `%s`: %w", at, t.config.Name, err)
		}
	}
	return t.run(ctx, "insert", "{tables}", strings.Join(t.config.Tables, " "))
}

func (t projectionTable) lock(ctx context.Context) (versionRow, error) {
	rows, err := t.rows(ctx, "lock")
	if err != nil {
		return versionRow{}, err
	}
	if len(rows) > 0 && rows[0].state != versionReplaced {
		if len(t.config.Tables) == 0 {
			// There are no views to switch.
			rows[0].state = versionLive
		}
		return rows[0], nil
	}
	if _, err := t.checkOthers(ctx); err != nil {
		return versionRow{}, err
	}
	const format = "%w: the row of `%s` in handfast_projection is gone"
	return versionRow{}, fmt.Errorf(format, ErrReadModelMismatch, t.config.Name)
}

// checkOthers fails if another row rules this version out, and reports whether it has a row itself.
func (t projectionTable) checkOthers(ctx context.Context) (exists bool, _ error) {
	rows, err := t.rows(ctx, "all")
	for _, row := range rows {
		switch {
		case row.name != t.config.Name:
			for _, table := range row.tables {
				if slices.Contains(t.config.Tables, table) {
					const format = "%w: the table `%s` belongs to the read model `%s`"
					return false, fmt.Errorf(format, ErrReadModelMismatch, table, row.name)
				}
			}
		case row.version == t.config.Version:
			exists = true
		case row.version > t.config.Version && row.state != versionBuilding:
			const format = "%w by version %d of `%s`"
			return false, fmt.Errorf(format, ErrReadModelReplaced, row.version, row.name)
		}
	}
	return exists, err
}

func (t projectionTable) write(ctx context.Context, row versionRow) error {
	position := strconv.FormatInt(row.position, 10)
	return t.run(ctx, "write", "{position}", position, "{state}", row.state)
}

// replaceEarlier ends the earlier versions at the commit, and returns how far they have come.
func (t projectionTable) replaceEarlier(ctx context.Context) (position int64, _ error) {
	rows, err := t.rows(ctx, "lock_earlier")
	if err != nil {
		return 0, err
	}
	for _, row := range rows {
		position = max(position, row.position)
	}
	return position, t.run(ctx, "replace")
}

func (t projectionTable) dropVersion(ctx context.Context, old versionRow) error {
	for _, view := range old.tables {
		if slices.Contains(t.config.Tables, view) {
			continue
		}
		if err := t.run(ctx, "drop_view", "{view}", view); err != nil {
			return err
		}
	}
	return t.dropTables(ctx, old.tables, old.version)
}

func (t projectionTable) dropTables(ctx context.Context, names []string, version int) error {
	// Later tables may refer to earlier ones.
	for _, name := range slices.Backward(names) {
		if err := t.run(ctx, "drop_table", "{table}", versionedTable(name, version)); err != nil {
			return err
		}
	}
	return nil
}

func (t projectionTable) rows(ctx context.Context, statement string) (rows []versionRow, _ error) {
	err := t.raw.ScanAll(ctx, t.statements(statement)[0], func(scan func(...any) error) error {
		var row versionRow
		var tables string
		if err := scan(&row.name, &row.version, &row.position, &row.state, &tables); err != nil {
			return err
		}
		row.tables = strings.Fields(tables)
		if !row.isValid() {
			const format = "%w: the row of `%s` in handfast_projection cannot be read"
			return fmt.Errorf(format, ErrReadModelMismatch, row.name)
		}
		rows = append(rows, row)
		return nil
	})
	return rows, err
}

// isValid checks the values that become part of statements.
func (r versionRow) isValid() bool {
	states := []string{versionBuilding, versionSwapping, versionLive, versionReplaced}
	isBadName := func(name string) bool { return !projectionName.MatchString(name) }
	return slices.Contains(states, r.state) && !slices.ContainsFunc(r.tables, isBadName)
}

// run takes pairs of a placeholder and its text.
func (t projectionTable) run(ctx context.Context, statement string, words ...string) error {
	return conn.Send(ctx, t.raw, t.dialect, t.statements(statement, words...)...)
}

func (t projectionTable) statements(name string, words ...string) (filled []string) {
	own := []string{"{name}", t.config.Name, "{version}", strconv.Itoa(t.config.Version)}
	replacer := strings.NewReplacer(slices.Concat(own, words)...)
	for _, text := range sqltext.Projection[string(t.dialect)][name] {
		filled = append(filled, replacer.Replace(text))
	}
	return filled
}
