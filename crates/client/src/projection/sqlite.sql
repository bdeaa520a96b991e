-- Words in braces are replaced as text: numbers, and names that are checked first.

-- name: begin
-- This locks the whole database.
BEGIN IMMEDIATE;

-- name: alone
-- Waits until no other process changes tables or views, and returns 1.
SELECT 1;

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
    WHERE name = '{name}' AND version = {version};

-- name: write
UPDATE handfast_projection SET position = {position}, state = '{state}'
    WHERE name = '{name}' AND version = {version};

-- name: earlier
SELECT name, version, position, state, table_names FROM handfast_projection
    WHERE name = '{name}' AND version < {version};

-- name: lock_earlier
SELECT name, version, position, state, table_names FROM handfast_projection
    WHERE name = '{name}' AND version < {version};

-- name: replace
UPDATE handfast_projection SET state = 'replaced' WHERE name = '{name}' AND version < {version};

-- name: show
-- Makes a view show a table. It fails if a table has the view's name.
DROP VIEW IF EXISTS "{view}";
CREATE VIEW "{view}" AS SELECT * FROM {table};

-- name: drop_view
DROP VIEW IF EXISTS "{view}";

-- name: drop_table
DROP TABLE IF EXISTS {table};

-- name: finish
DELETE FROM handfast_projection WHERE name = '{name}' AND version < {version};
UPDATE handfast_projection SET state = 'live'
    WHERE name = '{name}' AND version = {version} AND state = 'swapping';
