package outboxtable

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"runtime"
	"sync"
	"weak"

	"handfast/internal/conn"
)

// The dialects of drivers, by the path of their packages.
var driverDialects = map[string]conn.Dialect{
	"github.com/jackc/pgx/v5/stdlib": conn.Postgres,
	"github.com/lib/pq":              conn.Postgres,
	"github.com/go-sql-driver/mysql": conn.MySQL,
}

// It has the conn.Dialect of each weak.Pointer[sql.DB] whose server has been asked.
var poolDialects sync.Map

// dialectOf asks the server only if it does not know the driver, as when a tracing library wraps
// that, and then once for each pool.
func dialectOf(ctx context.Context, handle SQLHandle) (conn.Dialect, error) {
	pool := poolOf(handle)
	if pool == nil {
		return askServer(ctx, handle)
	}
	if dialect, ok := driverDialects[packageOf(pool.Driver())]; ok {
		return dialect, nil
	}
	key := weak.Make(pool)
	if dialect, ok := poolDialects.Load(key); ok {
		return dialect.(conn.Dialect), nil
	}
	dialect, err := askServer(ctx, handle)
	if err == nil {
		poolDialects.Store(key, dialect)
		runtime.AddCleanup(pool, poolDialects.Delete, any(key))
	}
	return dialect, err
}

// poolOf reads a private field of a Tx or Conn, as GORM does, since no method leads to the pool.
// It returns nil if a later Go has no such field.
func poolOf(handle SQLHandle) *sql.DB {
	field := reflect.ValueOf(handle).Elem().FieldByName("db")
	if !field.IsValid() || field.Type() != reflect.TypeFor[*sql.DB]() {
		return nil
	}
	return (*sql.DB)(field.UnsafePointer())
}

func packageOf(value any) string {
	if found := reflect.Indirect(reflect.ValueOf(value)); found.IsValid() {
		return found.Type().PkgPath()
	}
	return ""
}

func askServer(ctx context.Context, handle SQLHandle) (conn.Dialect, error) {
	var version string
	if err := handle.QueryRowContext(ctx, "SELECT version()").Scan(&version); err != nil {
		return "", fmt.Errorf("handfast: the database's kind was not found out: %w", err)
	}
	return conn.DialectOf(version), nil
}
