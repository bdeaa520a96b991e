-- Event stores and documents. Names are `bytea`: they hold any Unicode and are ordered by bytes,
-- whatever the encoding and the collation of the database. None is longer than 256 bytes, far
-- below the limit of an index entry. Numbers that use 64 bits are stored with the same bits.

-- Each store has its own table of events and of terms, so that the planner never takes the
-- statistics of a large store for those of a small one. An erased event keeps only the first five
-- columns.
CREATE TABLE {s}.event (
    position bigint PRIMARY KEY,
    version bigint NOT NULL,
    at_ms bigint NOT NULL,
    id_hash bigint,
    content bytea NOT NULL,
    stream bytea,
    id bytea,
    type bytea,
    tags bytea[],
    schema_version bigint,
    time bytea,
    -- The outer key that has encrypted `data`, if any.
    key_id bigint,
    data bytea,
    metadata bytea,
    sealed bytea
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_insert_scale_factor = 0.02);
CREATE INDEX ON {s}.event (stream, version) WHERE stream IS NOT NULL;
CREATE INDEX ON {s}.event (id_hash) WHERE id_hash IS NOT NULL;

-- `t` and the type, and `g` and each tag, of every event that is not erased.
CREATE TABLE {s}.event_term (
    position bigint NOT NULL,
    term bytea NOT NULL,
    PRIMARY KEY (term, position)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_insert_scale_factor = 0.02);

CREATE TABLE {s}.schemas_event (LIKE {s}.event INCLUDING ALL);
CREATE TABLE {s}.schemas_event_term (LIKE {s}.event_term INCLUDING ALL);
CREATE TABLE {s}.retention_event (LIKE {s}.event INCLUDING ALL);
CREATE TABLE {s}.retention_event_term (LIKE {s}.event_term INCLUDING ALL);
CREATE TABLE {s}.subjects_event (LIKE {s}.event INCLUDING ALL);
CREATE TABLE {s}.subjects_event_term (LIKE {s}.event_term INCLUDING ALL);

-- One row for each store. A write inserts the next number and deletes the one before: updates of
-- one row get slower and slower while a prepared transaction exists.
CREATE TABLE {s}.event_head (
    store text COLLATE "C" NOT NULL,
    number bigint NOT NULL,
    position bigint NOT NULL,
    at_ms bigint NOT NULL,
    -- A position, a time, a position, and so on.
    clock_resets bigint[] NOT NULL,
    is_importing boolean NOT NULL,
    PRIMARY KEY (store, number)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);

CREATE TABLE {s}.event_stream (
    store text COLLATE "C" NOT NULL,
    name bytea NOT NULL,
    first bigint NOT NULL,
    last bigint NOT NULL,
    erased bigint NOT NULL,
    is_closed boolean NOT NULL,
    PRIMARY KEY (store, name)
) WITH (fillfactor = 80, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON {s}.event_stream (erased) WHERE erased < first;

CREATE TABLE {s}.event_token (
    store text COLLATE "C" NOT NULL,
    name bytea NOT NULL,
    token bigint NOT NULL,
    PRIMARY KEY (store, name)
) WITH (fillfactor = 80);

CREATE TABLE {s}.event_branch (
    store text COLLATE "C" NOT NULL,
    name bytea NOT NULL,
    is_prepared boolean NOT NULL,
    state bytea NOT NULL,
    PRIMARY KEY (store, name)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 50000);
CREATE INDEX ON {s}.event_branch (is_prepared) WHERE is_prepared;

-- The outer keys that `subjects_event` may need: their ids, never the keys.
CREATE TABLE {s}.outer_key (
    id bigint PRIMARY KEY,
    -- Whether all keys of subjects were encrypted with it when it was last given to an owner.
    is_complete boolean NOT NULL
);

CREATE TABLE {s}.document (
    collection text COLLATE "C" NOT NULL,
    name bytea NOT NULL,
    content bytea NOT NULL,
    PRIMARY KEY (collection, name)
);
