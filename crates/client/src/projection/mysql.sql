-- Words in braces are replaced as text: numbers, and names that are checked first.

-- name: begin
BEGIN;

-- name: alone
-- Waits until no other process changes tables or views, and returns 1.
-- Each change of a table or view commits, so a lock of the transaction would not last; this one
-- ends with the connection. New readers queue behind such a change, so it does not wait for long.
SET SESSION lock_wait_timeout = 2;
SELECT GET_LOCK(CONCAT('handfast_projection ', CRC32(DATABASE())), 60);

-- name: schema
CREATE TABLE IF NOT EXISTS handfast_projection (
    name varchar(64) NOT NULL,
    version bigint NOT NULL,
    position bigint NOT NULL,
    state varchar(16) NOT NULL,
    table_names text NOT NULL,
    PRIMARY KEY (name, version)
) ENGINE = InnoDB;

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
CREATE OR REPLACE VIEW `{view}` AS SELECT * FROM {table};

-- name: drop_view
DROP VIEW IF EXISTS `{view}`;

-- name: drop_table
DROP TABLE IF EXISTS {table};

-- name: finish
DELETE FROM handfast_projection WHERE name = '{name}' AND version < {version};
UPDATE handfast_projection SET state = 'live'
    WHERE name = '{name}' AND version = {version} AND state = 'swapping';
