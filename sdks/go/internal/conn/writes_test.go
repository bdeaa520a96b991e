package conn

import "testing"

func TestWritesAreToldFromReads(t *testing.T) {
	for sql, isWrite := range map[string]bool{
		"/* a */ Insert INTO a VALUES (1)":                              true,
		"SELECT 1; DELETE FROM a":                                       true,
		"WITH b AS (UPDATE a SET n = 1 RETURNING n) SELECT * FROM b":    true,
		"WITH b AS (SELECT 1) DELETE FROM a":                            true,
		"CALL debit(1)":                                                 true,
		"SELECT * FROM a FOR UPDATE":                                    false,
		"SELECT '; DELETE FROM a'":                                      false,
		"WITH b AS (SELECT 1 FOR UPDATE) SELECT (replace('a', '', ''))": false,
		"SAVEPOINT a":                                                   false,
	} {
		for _, dialect := range []Dialect{Postgres, MySQL} {
			if IsWrite(sql, dialect) != isWrite {
				t.Error(dialect, sql)
			}
		}
	}
}
