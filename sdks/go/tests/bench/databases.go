//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"

	"handfast"
	"handfast/handfastpgx"
)

// Pools open only those that are needed.
const connectionsMax = 1024

// database is a new one, with the pool that all ways share.
type database struct {
	resource, name, url, kind string
	// The statement of a transfer.
	add string
	// The server, and this database, for all that is not measured.
	server, own *sql.DB

	take       func(context.Context) (connection, error)
	addInBlock func(ctx context.Context, tx *handfast.Tx, amount, account int) error
	closePool  func()
}

// connection is out of its pool until release is called.
type connection struct {
	exec    func(sql string, args ...any) error
	release func()
}

// branch has the statements of two-phase commit.
type branch struct {
	begin   string
	prepare []string
	commit  string
}

func open(address *url.URL) (*sql.DB, error) {
	if address.Scheme != "mysql" {
		return sql.Open("pgx", address.String())
	}
	config := mysql.NewConfig()
	config.Net, config.Addr = "tcp", address.Host
	config.User, config.DBName = address.User.Username(), strings.TrimPrefix(address.Path, "/")
	config.Passwd, _ = address.User.Password()
	// Otherwise each statement is prepared anew, which would hide the cost of the others.
	config.InterpolateParams = true
	return sql.Open("mysql", config.FormatDSN())
}

func createDatabase(resource, server string) (*database, error) {
	address, err := url.Parse(server)
	if err != nil {
		return nil, err
	}
	d := &database{resource: resource, name: "bench" + strings.ToLower(rand.Text())}
	d.kind, d.add = "postgres", "UPDATE account SET balance = balance + $1 WHERE id = $2"
	if address.Scheme == "mysql" {
		d.kind, d.add = "mysql", "UPDATE account SET balance = balance + ? WHERE id = ?"
	}
	if d.server, err = open(address); err != nil {
		return nil, err
	}
	if _, err := d.server.Exec("CREATE DATABASE " + d.name); err != nil {
		return nil, err
	}
	address.Path = "/" + d.name
	d.url = address.String()
	if d.own, err = open(address); err != nil {
		return nil, err
	}
	_, err = d.own.Exec("CREATE TABLE account (id int PRIMARY KEY, balance int NOT NULL)")
	if d.kind == "mysql" || *usesSQL {
		return d, errors.Join(err, d.useSQL(address))
	}
	return d, errors.Join(err, d.usePgx())
}

func (d *database) usePgx() error {
	config, err := pgxpool.ParseConfig(d.url)
	if err != nil {
		return err
	}
	config.MaxConns = connectionsMax
	pool, err := pgxpool.NewWithConfig(context.Background(), config)
	if err != nil {
		return err
	}
	d.closePool = pool.Close
	d.take = func(ctx context.Context) (connection, error) {
		db, err := pool.Acquire(ctx)
		return connection{func(sql string, args ...any) error {
			_, err := db.Exec(ctx, sql, args...)
			return err
		}, db.Release}, err
	}
	joinable := handfastpgx.New(pool)
	d.addInBlock = func(ctx context.Context, tx *handfast.Tx, amount, account int) error {
		db, err := joinable.Join(ctx, tx, d.resource)
		if err == nil {
			_, err = db.Exec(ctx, d.add, amount, account)
		}
		return err
	}
	return nil
}

func (d *database) useSQL(address *url.URL) error {
	pool, err := open(address)
	if err != nil {
		return err
	}
	pool.SetMaxIdleConns(connectionsMax)
	d.closePool = func() { _ = pool.Close() }
	d.take = func(ctx context.Context) (connection, error) {
		db, err := pool.Conn(ctx)
		return connection{func(sql string, args ...any) error {
			_, err := db.ExecContext(ctx, sql, args...)
			return err
		}, func() { _ = db.Close() }}, err
	}
	joinable := handfast.SQL(pool)
	d.addInBlock = func(ctx context.Context, tx *handfast.Tx, amount, account int) error {
		db, err := joinable.Join(ctx, tx, d.resource)
		if err == nil {
			_, err = db.ExecContext(ctx, d.add, amount, account)
		}
		return err
	}
	return nil
}

func (d *database) branch(id string) branch {
	if d.kind == "mysql" {
		prepare := []string{"XA END " + id, "XA PREPARE " + id}
		return branch{"XA START " + id, prepare, "XA COMMIT " + id}
	}
	return branch{"BEGIN", []string{"PREPARE TRANSACTION " + id}, "COMMIT PREPARED " + id}
}

func (d *database) openAccounts(count int) error {
	var rows []string
	for id := range count {
		rows = append(rows, fmt.Sprintf("(%d, 0)", id))
	}
	_, emptied := d.own.Exec("TRUNCATE account")
	_, filled := d.own.Exec("INSERT INTO account VALUES " + strings.Join(rows, ", "))
	return errors.Join(emptied, filled)
}

// checkBooks also fails if a branch still holds an account.
func (d *database) checkBooks(amount int, counts []int) error {
	rows, err := d.own.Query("SELECT balance FROM account ORDER BY id FOR UPDATE NOWAIT")
	if err != nil {
		return err
	}
	var found []int
	for rows.Next() {
		var balance int
		err = errors.Join(err, rows.Scan(&balance))
		found = append(found, balance*amount)
	}
	if err = errors.Join(err, rows.Err()); err != nil || !slices.Equal(found, counts) {
		return errors.Join(errors.New("the books do not show exactly the transfers"), err)
	}
	return nil
}

func (d *database) drop() error {
	d.closePool()
	statement := "DROP DATABASE " + d.name
	if d.kind == "postgres" {
		statement += " WITH (FORCE)"
	}
	closed := d.own.Close()
	_, err := d.server.Exec(statement)
	return errors.Join(closed, err, d.server.Close())
}
