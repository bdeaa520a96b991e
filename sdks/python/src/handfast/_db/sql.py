"""Made by sdks/generate.py from the .sql files of the Rust client. Do not edit."""

# ruff: noqa: E501
# fmt: off

BARRIER: dict[str, dict[str, list[str]]] = {
    "postgres": {
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_barrier (\n    gid varchar(64) COLLATE \"C\" NOT NULL,\n    branch varchar(64) COLLATE \"C\" NOT NULL,\n    begun varchar(16) COLLATE \"C\" CHECK (begun IN ('done', 'refused', 'barred')),\n    begun_answer bytea,\n    ended varchar(16) COLLATE \"C\" CHECK (ended IN ('undone', 'empty', 'confirmed')),\n    ended_answer bytea,\n    calls bigint NOT NULL DEFAULT 1,\n    seen_ms bigint NOT NULL,\n    PRIMARY KEY (gid, branch)\n)",
            "CREATE INDEX IF NOT EXISTS handfast_barrier_seen ON handfast_barrier (seen_ms)"
        ],
        "claim": [
            "INSERT INTO handfast_barrier AS b (gid, branch, seen_ms) VALUES ($1, $2, $3)\n    ON CONFLICT (gid, branch) DO UPDATE SET calls = b.calls + 1, seen_ms = excluded.seen_ms\n    RETURNING begun, begun_answer, ended, ended_answer"
        ],
        "mark": [
            "SAVEPOINT handfast_barrier"
        ],
        "take_back": [
            "ROLLBACK TO SAVEPOINT handfast_barrier"
        ],
        "write": [
            "UPDATE handfast_barrier SET begun = $1, begun_answer = $2, ended = $3, ended_answer = $4\n    WHERE gid = $5 AND branch = $6 RETURNING calls"
        ],
        "prune": [
            "DELETE FROM handfast_barrier WHERE (gid, branch) IN\n    (SELECT gid, branch FROM handfast_barrier WHERE seen_ms < $1\n    ORDER BY seen_ms LIMIT $2 FOR UPDATE SKIP LOCKED) RETURNING calls"
        ],
        "keys_after": [
            "SELECT seen_ms, gid, branch FROM handfast_barrier\n    WHERE seen_ms >= $1 AND seen_ms < $2 AND (seen_ms, gid, branch) > ($3, $4, $5)\n    ORDER BY seen_ms, gid, branch LIMIT $6"
        ],
        "blank": [
            "UPDATE handfast_barrier SET\n    begun_answer = CASE WHEN begun_answer NOT IN ('', 'null') THEN $1 ELSE begun_answer END,\n    ended_answer = CASE WHEN ended IS NULL THEN ended_answer END,\n    seen_ms = $2 WHERE gid = $3 AND branch = $4"
        ],
        "remove": [
            "DELETE FROM handfast_barrier WHERE gid = $1 AND branch = $2 AND seen_ms >= 1000000000000000"
        ]
    },
    "mysql": {
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_barrier (\n    gid varbinary(64) NOT NULL,\n    branch varbinary(64) NOT NULL,\n    begun varchar(16) CHARACTER SET ascii COLLATE ascii_bin\n        CHECK (begun IN ('done', 'refused', 'barred')),\n    begun_answer mediumblob,\n    ended varchar(16) CHARACTER SET ascii COLLATE ascii_bin\n        CHECK (ended IN ('undone', 'empty', 'confirmed')),\n    ended_answer mediumblob,\n    calls bigint NOT NULL DEFAULT 1,\n    seen_ms bigint NOT NULL,\n    PRIMARY KEY (gid, branch),\n    KEY handfast_barrier_seen (seen_ms)\n) ENGINE = InnoDB"
        ],
        "claim": [
            "INSERT INTO handfast_barrier (gid, branch, seen_ms) VALUES (?, ?, ?)\n    ON DUPLICATE KEY UPDATE calls = calls + 1, seen_ms = ?"
        ],
        "read": [
            "SELECT begun, begun_answer, ended, ended_answer FROM handfast_barrier WHERE gid = ? AND branch = ?\n    FOR UPDATE"
        ],
        "mark": [
            "SAVEPOINT handfast_barrier"
        ],
        "take_back": [
            "ROLLBACK TO SAVEPOINT handfast_barrier"
        ],
        "write": [
            "UPDATE handfast_barrier SET begun = ?, begun_answer = ?, ended = ?, ended_answer = ?\n    WHERE gid = ? AND branch = ?"
        ],
        "prune": [
            "DELETE FROM handfast_barrier WHERE seen_ms < ? ORDER BY seen_ms LIMIT ?"
        ],
        "keys_after": [
            "SELECT seen_ms, gid, branch FROM handfast_barrier\n    WHERE seen_ms >= ? AND seen_ms < ? AND (seen_ms, gid, branch) > (?, ?, ?)\n    ORDER BY seen_ms, gid, branch LIMIT ?"
        ],
        "blank": [
            "UPDATE handfast_barrier SET\n    begun_answer = CASE WHEN begun_answer NOT IN ('', 'null') THEN ? ELSE begun_answer END,\n    ended_answer = CASE WHEN ended IS NULL THEN ended_answer END,\n    seen_ms = ? WHERE gid = ? AND branch = ?"
        ],
        "remove": [
            "DELETE FROM handfast_barrier WHERE gid = ? AND branch = ? AND seen_ms >= 1000000000000000"
        ]
    },
    "sqlite": {
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_barrier (\n    gid TEXT NOT NULL,\n    branch TEXT NOT NULL,\n    begun TEXT CHECK (begun IN ('done', 'refused', 'barred')),\n    begun_answer BLOB,\n    ended TEXT CHECK (ended IN ('undone', 'empty', 'confirmed')),\n    ended_answer BLOB,\n    calls INTEGER NOT NULL DEFAULT 1,\n    seen_ms INTEGER NOT NULL,\n    PRIMARY KEY (gid, branch)\n)",
            "CREATE INDEX IF NOT EXISTS handfast_barrier_seen ON handfast_barrier (seen_ms)"
        ],
        "claim": [
            "INSERT INTO handfast_barrier AS b (gid, branch, seen_ms) VALUES (?, ?, ?)\n    ON CONFLICT (gid, branch) DO UPDATE SET calls = b.calls + 1, seen_ms = excluded.seen_ms\n    RETURNING begun, begun_answer, ended, ended_answer"
        ],
        "mark": [
            "SAVEPOINT handfast_barrier"
        ],
        "take_back": [
            "ROLLBACK TO SAVEPOINT handfast_barrier"
        ],
        "write": [
            "UPDATE handfast_barrier SET begun = ?, begun_answer = ?, ended = ?, ended_answer = ?\n    WHERE gid = ? AND branch = ? RETURNING calls"
        ],
        "prune": [
            "DELETE FROM handfast_barrier WHERE rowid IN\n    (SELECT rowid FROM handfast_barrier WHERE seen_ms < ? ORDER BY seen_ms LIMIT ?)"
        ],
        "keys_after": [
            "SELECT seen_ms, gid, branch FROM handfast_barrier\n    WHERE seen_ms >= ? AND seen_ms < ? AND (seen_ms, gid, branch) > (?, ?, ?)\n    ORDER BY seen_ms, gid, branch LIMIT ?"
        ],
        "blank": [
            "UPDATE handfast_barrier SET\n    begun_answer = CASE WHEN CAST(begun_answer AS TEXT) NOT IN ('', 'null')\n        THEN ? ELSE begun_answer END,\n    ended_answer = CASE WHEN ended IS NULL THEN ended_answer END,\n    seen_ms = ? WHERE gid = ? AND branch = ?"
        ],
        "remove": [
            "DELETE FROM handfast_barrier WHERE gid = ? AND branch = ? AND seen_ms >= 1000000000000000"
        ]
    }
}

FENCE: dict[str, dict[str, list[str]]] = {
    "postgres": {
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_fence (\n    lock_name text COLLATE \"C\" PRIMARY KEY,\n    token bigint NOT NULL CHECK (token BETWEEN 1 AND 9007199254740991),\n    previous bigint NOT NULL DEFAULT 0,\n    CONSTRAINT handfast_fenced_off CHECK (token >= previous)\n)"
        ],
        "guard": [
            "INSERT INTO handfast_fence (lock_name, token) VALUES ($1, $2) ON CONFLICT (lock_name) DO UPDATE SET previous = handfast_fence.token, token = excluded.token"
        ]
    },
    "mysql": {
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_fence (\n    lock_name varbinary(256) NOT NULL PRIMARY KEY,\n    token bigint NOT NULL CHECK (token BETWEEN 1 AND 9007199254740991),\n    previous bigint NOT NULL DEFAULT 0,\n    CONSTRAINT handfast_fenced_off CHECK (token >= previous)\n) ENGINE = InnoDB"
        ],
        "guard": [
            "INSERT INTO handfast_fence (lock_name, token) VALUES (CONVERT(? USING utf8mb4), ?) ON DUPLICATE KEY UPDATE previous = token, token = ?"
        ]
    },
    "sqlite": {
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_fence (\n    lock_name TEXT NOT NULL PRIMARY KEY,\n    token INTEGER NOT NULL CHECK (token BETWEEN 1 AND 9007199254740991),\n    previous INTEGER NOT NULL DEFAULT 0,\n    CONSTRAINT handfast_fenced_off CHECK (token >= previous)\n)"
        ],
        "guard": [
            "INSERT INTO handfast_fence (lock_name, token) VALUES (?, ?) ON CONFLICT (lock_name) DO UPDATE SET previous = handfast_fence.token, token = excluded.token"
        ]
    }
}

PROJECTION: dict[str, dict[str, list[str]]] = {
    "postgres": {
        "begin": [
            "BEGIN ISOLATION LEVEL READ COMMITTED"
        ],
        "alone": [
            "SELECT 1 FROM pg_advisory_xact_lock(hashtext('handfast_projection'))"
        ],
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_projection (\n    name varchar(64) NOT NULL,\n    version bigint NOT NULL,\n    position bigint NOT NULL,\n    state varchar(16) NOT NULL,\n    table_names text NOT NULL,\n    PRIMARY KEY (name, version)\n)"
        ],
        "all": [
            "SELECT name, version, position, state, table_names FROM handfast_projection"
        ],
        "insert": [
            "INSERT INTO handfast_projection VALUES ('{name}', {version}, 0, 'building', '{tables}')"
        ],
        "lock": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version = {version} FOR UPDATE"
        ],
        "write": [
            "UPDATE handfast_projection SET position = {position}, state = '{state}'\n    WHERE name = '{name}' AND version = {version}"
        ],
        "earlier": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version < {version}"
        ],
        "lock_earlier": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version < {version} FOR UPDATE"
        ],
        "replace": [
            "UPDATE handfast_projection SET state = 'replaced' WHERE name = '{name}' AND version < {version}"
        ],
        "show": [
            "SET LOCAL lock_timeout = '2s'",
            "DO $$ DECLARE grants text; BEGIN\n        CREATE OR REPLACE VIEW \"{view}\" AS SELECT * FROM {table};\n    EXCEPTION WHEN invalid_table_definition THEN\n        SELECT string_agg(format('GRANT SELECT ON \"{view}\" TO %s',\n                CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), ';')\n            INTO grants FROM pg_class, aclexplode(relacl)\n            WHERE oid = '\"{view}\"'::regclass AND privilege_type = 'SELECT';\n        DROP VIEW \"{view}\";\n        CREATE VIEW \"{view}\" AS SELECT * FROM {table};\n        EXECUTE coalesce(grants, '');\n    END $$"
        ],
        "drop_view": [
            "DROP VIEW IF EXISTS \"{view}\""
        ],
        "drop_table": [
            "DO $$ BEGIN\n        EXECUTE format('DROP TABLE IF EXISTS %s.{table}', quote_ident(current_schema()));\n    END $$"
        ],
        "finish": [
            "DELETE FROM handfast_projection WHERE name = '{name}' AND version < {version}",
            "UPDATE handfast_projection SET state = 'live'\n    WHERE name = '{name}' AND version = {version} AND state = 'swapping'"
        ]
    },
    "mysql": {
        "begin": [
            "BEGIN"
        ],
        "alone": [
            "SET SESSION lock_wait_timeout = 2",
            "SELECT GET_LOCK(CONCAT('handfast_projection ', CRC32(DATABASE())), 60)"
        ],
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_projection (\n    name varchar(64) NOT NULL,\n    version bigint NOT NULL,\n    position bigint NOT NULL,\n    state varchar(16) NOT NULL,\n    table_names text NOT NULL,\n    PRIMARY KEY (name, version)\n) ENGINE = InnoDB"
        ],
        "all": [
            "SELECT name, version, position, state, table_names FROM handfast_projection"
        ],
        "insert": [
            "INSERT INTO handfast_projection VALUES ('{name}', {version}, 0, 'building', '{tables}')"
        ],
        "lock": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version = {version} FOR UPDATE"
        ],
        "write": [
            "UPDATE handfast_projection SET position = {position}, state = '{state}'\n    WHERE name = '{name}' AND version = {version}"
        ],
        "earlier": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version < {version}"
        ],
        "lock_earlier": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version < {version} FOR UPDATE"
        ],
        "replace": [
            "UPDATE handfast_projection SET state = 'replaced' WHERE name = '{name}' AND version < {version}"
        ],
        "show": [
            "CREATE OR REPLACE VIEW `{view}` AS SELECT * FROM {table}"
        ],
        "drop_view": [
            "DROP VIEW IF EXISTS `{view}`"
        ],
        "drop_table": [
            "DROP TABLE IF EXISTS {table}"
        ],
        "finish": [
            "DELETE FROM handfast_projection WHERE name = '{name}' AND version < {version}",
            "UPDATE handfast_projection SET state = 'live'\n    WHERE name = '{name}' AND version = {version} AND state = 'swapping'"
        ]
    },
    "sqlite": {
        "begin": [
            "BEGIN IMMEDIATE"
        ],
        "alone": [
            "SELECT 1"
        ],
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_projection (\n    name varchar(64) NOT NULL,\n    version bigint NOT NULL,\n    position bigint NOT NULL,\n    state varchar(16) NOT NULL,\n    table_names text NOT NULL,\n    PRIMARY KEY (name, version)\n)"
        ],
        "all": [
            "SELECT name, version, position, state, table_names FROM handfast_projection"
        ],
        "insert": [
            "INSERT INTO handfast_projection VALUES ('{name}', {version}, 0, 'building', '{tables}')"
        ],
        "lock": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version = {version}"
        ],
        "write": [
            "UPDATE handfast_projection SET position = {position}, state = '{state}'\n    WHERE name = '{name}' AND version = {version}"
        ],
        "earlier": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version < {version}"
        ],
        "lock_earlier": [
            "SELECT name, version, position, state, table_names FROM handfast_projection\n    WHERE name = '{name}' AND version < {version}"
        ],
        "replace": [
            "UPDATE handfast_projection SET state = 'replaced' WHERE name = '{name}' AND version < {version}"
        ],
        "show": [
            "DROP VIEW IF EXISTS \"{view}\"",
            "CREATE VIEW \"{view}\" AS SELECT * FROM {table}"
        ],
        "drop_view": [
            "DROP VIEW IF EXISTS \"{view}\""
        ],
        "drop_table": [
            "DROP TABLE IF EXISTS {table}"
        ],
        "finish": [
            "DELETE FROM handfast_projection WHERE name = '{name}' AND version < {version}",
            "UPDATE handfast_projection SET state = 'live'\n    WHERE name = '{name}' AND version = {version} AND state = 'swapping'"
        ]
    }
}

OUTBOX: dict[str, dict[str, list[str]]] = {
    "postgres": {
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_outbox (\n    number bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,\n    id uuid NOT NULL DEFAULT gen_random_uuid(),\n    written_at timestamptz NOT NULL DEFAULT clock_timestamp(),\n    request text NOT NULL\n)",
            "CREATE TABLE IF NOT EXISTS handfast_outbox_owner (\n    only_row integer PRIMARY KEY CHECK (only_row = 1),\n    cluster text NOT NULL\n)",
            "CREATE TABLE IF NOT EXISTS handfast_outbox_taken (\n    taken_ms bigint PRIMARY KEY,\n    loss_ms bigint NOT NULL,\n    gids text NOT NULL,\n    requests bytea NOT NULL\n)"
        ]
    },
    "mysql": {
        "schema": [
            "CREATE TABLE IF NOT EXISTS handfast_outbox (\n    number bigint NOT NULL AUTO_INCREMENT PRIMARY KEY,\n    id char(36) CHARACTER SET ascii NOT NULL DEFAULT (UUID()),\n    written_at datetime(3) NOT NULL DEFAULT (UTC_TIMESTAMP(3)),\n    request longtext CHARACTER SET utf8mb4 NOT NULL\n) ENGINE = InnoDB",
            "CREATE TABLE IF NOT EXISTS handfast_outbox_owner (\n    only_row integer PRIMARY KEY CHECK (only_row = 1),\n    cluster varchar(200) CHARACTER SET utf8mb4 NOT NULL\n) ENGINE = InnoDB",
            "CREATE TABLE IF NOT EXISTS handfast_outbox_taken (\n    taken_ms bigint NOT NULL PRIMARY KEY,\n    loss_ms bigint NOT NULL,\n    gids mediumblob NOT NULL,\n    requests mediumblob NOT NULL\n) ENGINE = InnoDB"
        ]
    }
}
