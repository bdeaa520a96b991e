package tests

import (
	"context"
	"crypto/rand"
	"database/sql"
	"net/url"
	"strings"
	"testing"

	"handfast"
)

// withoutCreate returns the database as a user sees it who may only read and write its rows.
func (s *server) withoutCreate(t *testing.T) *handfast.Database[*sql.Tx] {
	user, address := "go_"+strings.ToLower(rand.Text()), must(url.Parse(s.url))
	address.User = url.UserPassword(user, "password")
	source := address.String()
	statements := []string{
		"CREATE USER " + user + " PASSWORD 'password'",
		"REVOKE CREATE ON SCHEMA public FROM PUBLIC",
		"GRANT pg_read_all_data, pg_write_all_data TO " + user,
	}
	if s.driver == "mysql" {
		source = user + ":password@tcp(" + address.Host + ")" + address.Path
		user += "@'" + address.Hostname() + "'"
		statements = []string{
			"CREATE USER " + user + " IDENTIFIED BY 'password'",
			"GRANT SELECT, INSERT, UPDATE, DELETE ON " + address.Path[1:] + ".* TO " + user,
		}
	}
	for _, statement := range statements {
		must(s.pool.Exec(statement))
	}
	pool := must(sql.Open(s.driver, source))
	t.Cleanup(func() {
		must(0, pool.Close())
		must(s.pool.Exec("DROP USER " + user))
	})
	return handfast.SQL(pool)
}

func TestTablesThatExistNeedNoRightToCreate(t *testing.T) {
	for _, variable := range []string{"HANDFAST_TEST_POSTGRES", "HANDFAST_TEST_MYSQL"} {
		s := createDatabase("", variable)
		t.Cleanup(s.drop)
		catchUp := func(database *handfast.Database[*sql.Tx], name string) error {
			filter := handfast.EventFilter{Types: []string{rand.Text()}}
			config := handfast.ReadModelConfig{Name: name, Filter: filter}
			ignore := func(context.Context, *sql.Tx, handfast.Event) error { return nil }
			_, err := must(database.ReadModel(hf, config, ignore)).CatchUp(t.Context())
			return err
		}
		limited := s.withoutCreate(t)
		expectMistake(t, catchUp(limited, "limited"), "handfast tables --for")
		must(0, catchUp(s.Database, "owner"))
		must(0, catchUp(limited, "limited"))
		must(0, limited.Install(t.Context()))
		must(0, limited.InstallOutbox(t.Context()))
	}
}

func TestTablesLaterOnTheSearchPathCountWithoutTheRightToCreate(t *testing.T) {
	s := createDatabase("", "HANDFAST_TEST_POSTGRES")
	t.Cleanup(s.drop)
	must(0, s.Database.Install(t.Context()))
	must(s.pool.Exec("CREATE SCHEMA app"))
	name := must(url.Parse(s.url)).Path[1:]
	must(s.pool.Exec("ALTER DATABASE " + name + " SET search_path = app, public"))
	must(0, s.withoutCreate(t).Install(t.Context()))
}
