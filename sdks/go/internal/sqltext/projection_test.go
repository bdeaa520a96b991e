package sqltext

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestProjectionStatementsAreThoseOfTheRustClient(t *testing.T) {
	comment := regexp.MustCompile(`(?m)^--.*\n`)
	for dialect, statements := range Projection {
		source, err := os.ReadFile("../../../../crates/client/src/projection/" + dialect + ".sql")
		if err != nil {
			t.Fatal(err)
		}
		for _, part := range strings.Split(string(source), "-- name: ")[1:] {
			name, text, _ := strings.Cut(part, "\n")
			wanted := strings.TrimSpace(comment.ReplaceAllString(text, ""))
			if found := strings.Join(statements[name], ";\n") + ";"; found != wanted {
				t.Errorf("`%s` for %s must be:\n%s", name, dialect, wanted)
			}
		}
	}
}
