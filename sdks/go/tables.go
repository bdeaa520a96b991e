package handfast

import (
	"context"
	"fmt"
	"regexp"

	"handfast/internal/conn"
)

var createdName = regexp.MustCompile(`^CREATE (?:TABLE|INDEX) IF NOT EXISTS (\w+)`)

// A table later on PostgreSQL's search path may be another application's, so it counts only for a
// user who cannot create one.
var countNamed = map[conn.Dialect]string{
	conn.Postgres: "SELECT count(*) FROM pg_catalog.pg_class c " +
		"JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace " +
		"WHERE c.oid = to_regclass('%s') AND (n.nspname = current_schema() " +
		"OR NOT has_schema_privilege(current_schema(), 'CREATE'))",
	conn.MySQL: "SELECT count(*) FROM information_schema.tables " +
		"WHERE table_schema = DATABASE() AND table_name = '%s'",
}

// missingSchema leaves out the statements whose table or index exists, because even with IF NOT
// EXISTS they need the right to create it.
func missingSchema(
	ctx context.Context, raw conn.Raw, dialect conn.Dialect, statements []string,
) (missing []string, _ error) {
	for _, statement := range statements {
		var count int
		if name := createdName.FindStringSubmatch(statement); name != nil {
			err := raw.Scan(ctx, fmt.Sprintf(countNamed[dialect], name[1]), nil, &count)
			if err != nil {
				return nil, err
			}
		}
		if count == 0 {
			missing = append(missing, statement)
		}
	}
	return missing, nil
}

// explainMissingRight adds the cure to the error of statements that create the SDK's tables.
func explainMissingRight(err error, dialect conn.Dialect) error {
	if !conn.IsMissingRight(err) {
		return err
	}
	return mistake("one of Handfast's tables is missing, and this user may not create it: run "+
		"the output of `handfast tables --for %s` in a migration: %w", dialect, err)
}
