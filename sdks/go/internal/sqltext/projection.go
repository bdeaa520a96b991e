package sqltext

// Projection has the statements of the Rust client's projection/*.sql. A test compares them.
var Projection = map[string]map[string][]string{
	"postgres": {
		"begin": {
			"BEGIN ISOLATION LEVEL READ COMMITTED",
		},
		"alone": {
			"SELECT 1 FROM pg_advisory_xact_lock(hashtext('handfast_projection'))",
		},
		"schema": {
			"CREATE TABLE IF NOT EXISTS handfast_projection (\n" +
				"    name varchar(64) NOT NULL,\n" +
				"    version bigint NOT NULL,\n" +
				"    position bigint NOT NULL,\n" +
				"    state varchar(16) NOT NULL,\n" +
				"    table_names text NOT NULL,\n" +
				"    PRIMARY KEY (name, version)\n" +
				")",
		},
		"all": {
			"SELECT name, version, position, state, table_names FROM handfast_projection",
		},
		"insert": {
			"INSERT INTO handfast_projection VALUES ('{name}', {version}, 0, " +
				"'building', '{tables}')",
		},
		"lock": {
			"SELECT name, version, position, state, table_names FROM handfast_projection\n" +
				"    WHERE name = '{name}' AND version = {version} FOR UPDATE",
		},
		"write": {
			"UPDATE handfast_projection SET position = {position}, state = '{state}'\n" +
				"    WHERE name = '{name}' AND version = {version}",
		},
		"earlier": {
			"SELECT name, version, position, state, table_names FROM handfast_projection\n" +
				"    WHERE name = '{name}' AND version < {version}",
		},
		"lock_earlier": {
			"SELECT name, version, position, state, table_names FROM handfast_projection\n" +
				"    WHERE name = '{name}' AND version < {version} FOR UPDATE",
		},
		"replace": {
			"UPDATE handfast_projection SET state = 'replaced' WHERE name = " +
				"'{name}' AND version < {version}",
		},
		"show": {
			"SET LOCAL lock_timeout = '2s'",
			"DO $$ DECLARE grants text; BEGIN\n" +
				"        CREATE OR REPLACE VIEW \"{view}\" AS SELECT * FROM {table};\n" +
				"    EXCEPTION WHEN invalid_table_definition THEN\n" +
				"        SELECT string_agg(format('GRANT SELECT ON \"{view}\" TO %s',\n" +
				"                CASE grantee WHEN 0 THEN 'PUBLIC' ELSE " +
				"grantee::regrole::text END), ';')\n" +
				"            INTO grants FROM pg_class, aclexplode(relacl)\n" +
				"            WHERE oid = '\"{view}\"'::regclass AND privilege_type = 'SELECT';\n" +
				"        DROP VIEW \"{view}\";\n" +
				"        CREATE VIEW \"{view}\" AS SELECT * FROM {table};\n" +
				"        EXECUTE coalesce(grants, '');\n" +
				"    END $$",
		},
		"drop_view": {
			"DROP VIEW IF EXISTS \"{view}\"",
		},
		"drop_table": {
			"DROP TABLE IF EXISTS {table}",
		},
		"finish": {
			"DELETE FROM handfast_projection WHERE name = '{name}' AND version < {version}",
			"UPDATE handfast_projection SET state = 'live'\n" +
				"    WHERE name = '{name}' AND version = {version} AND state = 'swapping'",
		},
	},
	"mysql": {
		"begin": {
			"BEGIN",
		},
		"alone": {
			"SET SESSION lock_wait_timeout = 2",
			"SELECT GET_LOCK(CONCAT('handfast_projection ', CRC32(DATABASE())), 60)",
		},
		"schema": {
			"CREATE TABLE IF NOT EXISTS handfast_projection (\n" +
				"    name varchar(64) NOT NULL,\n" +
				"    version bigint NOT NULL,\n" +
				"    position bigint NOT NULL,\n" +
				"    state varchar(16) NOT NULL,\n" +
				"    table_names text NOT NULL,\n" +
				"    PRIMARY KEY (name, version)\n" +
				") ENGINE = InnoDB",
		},
		"all": {
			"SELECT name, version, position, state, table_names FROM handfast_projection",
		},
		"insert": {
			"INSERT INTO handfast_projection VALUES ('{name}', {version}, 0, " +
				"'building', '{tables}')",
		},
		"lock": {
			"SELECT name, version, position, state, table_names FROM handfast_projection\n" +
				"    WHERE name = '{name}' AND version = {version} FOR UPDATE",
		},
		"write": {
			"UPDATE handfast_projection SET position = {position}, state = '{state}'\n" +
				"    WHERE name = '{name}' AND version = {version}",
		},
		"earlier": {
			"SELECT name, version, position, state, table_names FROM handfast_projection\n" +
				"    WHERE name = '{name}' AND version < {version}",
		},
		"lock_earlier": {
			"SELECT name, version, position, state, table_names FROM handfast_projection\n" +
				"    WHERE name = '{name}' AND version < {version} FOR UPDATE",
		},
		"replace": {
			"UPDATE handfast_projection SET state = 'replaced' WHERE name = " +
				"'{name}' AND version < {version}",
		},
		"show": {
			"CREATE OR REPLACE VIEW `{view}` AS SELECT * FROM {table}",
		},
		"drop_view": {
			"DROP VIEW IF EXISTS `{view}`",
		},
		"drop_table": {
			"DROP TABLE IF EXISTS {table}",
		},
		"finish": {
			"DELETE FROM handfast_projection WHERE name = '{name}' AND version < {version}",
			"UPDATE handfast_projection SET state = 'live'\n" +
				"    WHERE name = '{name}' AND version = {version} AND state = 'swapping'",
		},
	},
}
