package handfastpgx

import (
	"cmp"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"

	"handfast/internal/conn"
)

// rows shows its errors to the guard, and never uses the connection after the block.
type rows struct {
	guard *conn.Guard
	// It is nil if the query was refused.
	real pgx.Rows
	err  error
	// A RowScanner gets pgx's own rows, and can use their connection once they have ended.
	hasShownConn   bool
	stopInspecting func() error
}

func (r *rows) read(read func()) {
	if r.err == nil {
		r.err = r.guard.Read(func() error {
			read()
			if r.hasShownConn && !r.real.Conn().PgConn().IsBusy() {
				r.hasShownConn = false
				return cmp.Or(r.real.Err(), r.stopInspecting())
			}
			return r.real.Err()
		})
	}
}

func (r *rows) Err() error { return r.err }
func (r *rows) Close()     { r.read(func() { r.real.Close() }) }

// Conn is nil, as for all rows that are not those of a connection.
func (r *rows) Conn() *pgx.Conn { return nil }

func (r *rows) Next() (hasRow bool) {
	r.read(func() { hasRow = r.real.Next() })
	return hasRow
}

func (r *rows) Scan(into ...any) (err error) {
	if len(into) == 1 && r.stopInspecting != nil {
		_, isScanner := into[0].(pgx.RowScanner)
		r.hasShownConn = r.hasShownConn || isScanner
	}
	if r.read(func() { err = r.real.Scan(into...) }); err != nil {
		return err
	}
	return r.err
}

func (r *rows) Values() (values []any, err error) {
	if r.read(func() { values, err = r.real.Values() }); err != nil {
		return nil, err
	}
	return values, r.err
}

func (r *rows) RawValues() (values [][]byte) {
	r.read(func() { values = r.real.RawValues() })
	return values
}

func (r *rows) CommandTag() (tag pgconn.CommandTag) {
	r.read(func() { tag = r.real.CommandTag() })
	return tag
}

func (r *rows) FieldDescriptions() (fields []pgconn.FieldDescription) {
	r.read(func() { fields = r.real.FieldDescriptions() })
	return fields
}

func (r *rows) TypeMap() (types *pgtype.Map) {
	r.read(func() { types = r.real.TypeMap() })
	return types
}

type row struct{ rows pgx.Rows }

func (r row) Scan(into ...any) error {
	_, err := pgx.CollectOneRow(r.rows, func(first pgx.CollectableRow) (struct{}, error) {
		return struct{}{}, first.Scan(into...)
	})
	return err
}

// batchResults is to a batch what rows is to a query.
type batchResults struct {
	guard *conn.Guard
	real  pgx.BatchResults
	// Why the batch was refused.
	err error
}

func (b *batchResults) read(read func() error) error {
	if b.err != nil {
		return b.err
	}
	return b.guard.Read(read)
}

func (b *batchResults) Close() error { return b.read(func() error { return b.real.Close() }) }

// Tx is nil, because a batch that begins a transaction is refused.
func (b *batchResults) Tx() pgx.Tx { return nil }

func (b *batchResults) Exec() (tag pgconn.CommandTag, _ error) {
	err := b.read(func() (err error) {
		tag, err = b.real.Exec()
		return err
	})
	return tag, err
}

func (b *batchResults) Query() (pgx.Rows, error) {
	result := &rows{guard: b.guard}
	result.err = b.read(func() (err error) {
		result.real, err = b.real.Query()
		return err
	})
	return result, result.err
}

func (b *batchResults) QueryRow() pgx.Row {
	result, _ := b.Query()
	return row{result}
}
