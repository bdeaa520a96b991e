package outboxtable

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"weak"

	"handfast/internal/conn"
	"handfast/internal/sqlconn"
)

type serverKind struct {
	dialect conn.Dialect
	// It is false also if the server has not been asked.
	isMariaDB bool
}

// The paths of the drivers' packages.
var postgresDrivers = []string{"github.com/jackc/pgx/v5/stdlib", "github.com/lib/pq"}

// It has the serverKind of each weak.Pointer[sql.DB] whose server has been asked.
var poolServers sync.Map

// server asks once for each pool, unless that is known to be PostgreSQL's. The pool may be nil.
func (s SQL) server(ctx context.Context, pool *sql.DB) (serverKind, error) {
	switch {
	case s.Dialect == conn.Postgres, s.Dialect != "" && pool == nil:
		return serverKind{dialect: s.Dialect}, nil
	case pool == nil:
		return askServer(ctx, s.Handle)
	case slices.Contains(postgresDrivers, packageOf(pool.Driver())):
		return serverKind{dialect: conn.Postgres}, nil
	case s.Dialect != "" && sqlconn.IsProxy(pool):
		// Each block has a pool of its own, so the response would not be used again.
		return serverKind{dialect: s.Dialect}, nil
	}
	key := weak.Make(pool)
	if known, ok := poolServers.Load(key); ok {
		return known.(serverKind), nil
	}
	server, err := askServer(ctx, s.Handle)
	if err == nil {
		poolServers.Store(key, server)
		runtime.AddCleanup(pool, poolServers.Delete, any(key))
	}
	return server, err
}

// poolOf reads a private field of a Tx or Conn, as GORM does, since no method leads to the pool.
// It returns nil for another handle, or if a later Go has no such field.
func poolOf(handle SQLHandle) *sql.DB {
	switch handle.(type) {
	case *sql.Tx, *sql.Conn:
		field := reflect.ValueOf(handle).Elem().FieldByName("db")
		if field.IsValid() && field.Type() == reflect.TypeFor[*sql.DB]() {
			return (*sql.DB)(field.UnsafePointer())
		}
	}
	return nil
}

func packageOf(value any) string {
	if found := reflect.Indirect(reflect.ValueOf(value)); found.IsValid() {
		return found.Type().PkgPath()
	}
	return ""
}

func askServer(ctx context.Context, handle SQLHandle) (serverKind, error) {
	var version string
	if err := handle.QueryRowContext(ctx, "SELECT version()").Scan(&version); err != nil {
		return serverKind{}, fmt.Errorf("handfast: the database's kind was not found out: %w", err)
	}
	return serverKind{conn.DialectOf(version), strings.Contains(version, "MariaDB")}, nil
}
