package conn

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

// effectOf returns what a text with these verdicts of the shared table must be taken for.
func effectOf(verdicts []string) (effect statement) {
	kinds := map[string]statementKind{
		"hidden": opaque, "set": opaque, "savepoint": setSavepoint, "release": release,
		"rollback_to": rollbackTo, "begin": forbidden, "commit": forbidden, "rollback": forbidden,
		"end": forbidden,
	}
	for _, verdict := range verdicts {
		kind, name, _ := strings.Cut(verdict, ":")
		if name != "" && len(verdicts) > 1 {
			return statement{kind: forbidden}
		}
		effect = statement{max(effect.kind, kinds[kind]), name}
	}
	return effect
}

func TestStatementsAreClassified(t *testing.T) {
	table, err := os.ReadFile("../../../conformance/statements.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(string(table), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		fields := strings.SplitN(line, " | ", 3)
		sql := strings.NewReplacer("<LF>", "\n", "<CR>", "\r").Replace(fields[2])
		found := classify(sql, Dialect(fields[0]))
		if found.kind == forbidden {
			found.name = ""
		}
		if found != effectOf(strings.Fields(fields[1])) {
			t.Errorf("%s: %v", line, found)
		}
	}
}

func TestACommitIsFoundExactlyWhereItWouldRun(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 8))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	comments := map[Dialect][]string{
		Postgres: {" ", "\n", "--;commit '\n", "--\r", "/* /* ' */ ;commit; */"},
		MySQL:    {" ", "\n", "-- ;commit '\n", "#;commit `\n", "/* /* ';commit; */"},
	}
	texts := map[Dialect][]string{
		Postgres: {
			`';commit;''--'`, `'\'`, `E'\';commit;'`, `";commit;'"`, `$a$;commit;$$'$a$`, "$1",
		},
		MySQL: {`';commit;''#'`, `'\';commit;'`, `"\";commit;"`, "`;commit;\\`", `'\\'`, "?"},
	}
	for range 20_000 {
		dialect, hasCommit := Dialect(pick(string(Postgres), string(MySQL))), false
		var sql strings.Builder
		for range 1 + random.IntN(3) {
			sql.WriteString(pick(comments[dialect]...))
			if random.IntN(5) == 0 {
				hasCommit = true
				sql.WriteString(pick("commit", "COMMIT WORK", "Rollback"))
			} else {
				sql.WriteString("SELECT " + pick(texts[dialect]...) + " " + pick(texts[dialect]...))
			}
			sql.WriteString(pick(comments[dialect]...) + ";")
		}
		if found := classify(sql.String(), dialect); (found.kind == forbidden) != hasCommit {
			t.Fatalf("%q in %s: %v", sql.String(), dialect, found)
		}
		// It must end, whatever is left open.
		classify(sql.String()[random.IntN(sql.Len()):], dialect)
		classify(sql.String()[:random.IntN(sql.Len())], dialect)
	}
}
