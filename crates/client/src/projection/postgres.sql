-- Words in braces are replaced as text: numbers, and names that are checked first.

-- name: begin
-- What is read after the wait for a lock must be new.
BEGIN ISOLATION LEVEL READ COMMITTED;

-- name: alone
-- Waits until no other process changes tables or views, and returns 1.
SELECT 1 FROM pg_advisory_xact_lock(hashtext('handfast_projection'));

-- name: schema
CREATE TABLE IF NOT EXISTS handfast_projection (
    name varchar(64) NOT NULL,
    version bigint NOT NULL,
    position bigint NOT NULL,
    state varchar(16) NOT NULL,
    table_names text NOT NULL,
    PRIMARY KEY (name, version)
);

-- name: all
SELECT name, version, position, state, table_names FROM handfast_projection;

-- name: insert
INSERT INTO handfast_projection VALUES ('{name}', {version}, 0, 'building', '{tables}');

-- name: lock
SELECT name, version, position, state, table_names FROM handfast_projection
    WHERE name = '{name}' AND version = {version} FOR UPDATE;

-- name: write
UPDATE handfast_projection SET position = {position}, state = '{state}'
    WHERE name = '{name}' AND version = {version};

-- name: earlier
SELECT name, version, position, state, table_names FROM handfast_projection
    WHERE name = '{name}' AND version < {version};

-- name: lock_earlier
SELECT name, version, position, state, table_names FROM handfast_projection
    WHERE name = '{name}' AND version < {version} FOR UPDATE;

-- name: replace
UPDATE handfast_projection SET state = 'replaced' WHERE name = '{name}' AND version < {version};

-- name: show
-- Makes a view show a table. It fails if a table has the view's name.
-- A view can only be replaced if it keeps its columns. Otherwise it is made anew, and its readers
-- get their rights again. New readers queue behind this, so it does not wait for long.
SET LOCAL lock_timeout = '2s';
DO $$ DECLARE grants text; BEGIN
        CREATE OR REPLACE VIEW "{view}" AS SELECT * FROM {table};
    EXCEPTION WHEN invalid_table_definition THEN
        SELECT string_agg(format('GRANT SELECT ON "{view}" TO %s',
                CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), ';')
            INTO grants FROM pg_class, aclexplode(relacl)
            WHERE oid = '"{view}"'::regclass AND privilege_type = 'SELECT';
        DROP VIEW "{view}";
        CREATE VIEW "{view}" AS SELECT * FROM {table};
        EXECUTE coalesce(grants, '');
    END $$;

-- name: drop_view
DROP VIEW IF EXISTS "{view}";

-- name: drop_table
-- Only from the schema in which it would be created. A later one in the search path may have
-- another application's table of that name.
DO $$ BEGIN
        EXECUTE format('DROP TABLE IF EXISTS %s.{table}', quote_ident(current_schema()));
    END $$;

-- name: finish
DELETE FROM handfast_projection WHERE name = '{name}' AND version < {version};
UPDATE handfast_projection SET state = 'live'
    WHERE name = '{name}' AND version = {version} AND state = 'swapping';
