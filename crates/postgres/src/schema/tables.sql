-- The store of a Handfast cluster, format 1.
-- Text from users is bytea: it may hold NUL, and must not depend on an encoding or a collation.
-- Unsigned ids are stored as the bigint with the same bits.

DO $$ BEGIN
    CREATE SCHEMA IF NOT EXISTS {s};
EXCEPTION WHEN insufficient_privilege THEN
    -- That right is asked for even if the schema is there. If it is not, this fails again.
    BEGIN
        CREATE TABLE {s}.meta ();
        DROP TABLE {s}.meta;
    EXCEPTION WHEN invalid_schema_name THEN
        CREATE SCHEMA {s};
    END;
END $$;

-- One row. The first node fills it.
CREATE TABLE {s}.meta (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    format integer NOT NULL,
    cluster text,
    id bigint,
    secret bytea,
    state text NOT NULL DEFAULT 'live' CHECK (state IN ('live', 'importing', 'moved', 'lost')),
    detail bytea,
    -- The next epoch is above this, too. An import and an accepted loss raise it.
    epoch_floor bigint NOT NULL DEFAULT 0
);
INSERT INTO {s}.meta (format) VALUES (1);

-- An append only locks its row. Updates would pile up while a prepared transaction exists.
CREATE TABLE {s}.partition (
    id smallint PRIMARY KEY,
    kind text NOT NULL,
    -- Its number within the kind, and its slots, both ends included.
    number integer NOT NULL DEFAULT 0,
    first_slot integer NOT NULL DEFAULT 0,
    last_slot integer NOT NULL DEFAULT 65535,
    owner bytea,
    epoch bigint NOT NULL DEFAULT 0,
    epoch_id bigint NOT NULL DEFAULT 0,
    -- Of a log: its identity, and its last accepted loss.
    log_id bigint NOT NULL,
    secret bytea NOT NULL,
    loss_epoch bigint,
    loss_position bigint,
    is_importing boolean NOT NULL DEFAULT false
);

-- The last appends of each partition.
CREATE TABLE {s}.batch (
    number bigint NOT NULL,
    id bigint NOT NULL,
    position bigint NOT NULL,
    stamp bigint NOT NULL,
    open_ms bigint NOT NULL,
    partition smallint NOT NULL,
    PRIMARY KEY (partition, number)
) WITH (
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000,
    -- Truncating locks the table, and the pages are needed again at once.
    vacuum_truncate = false
);

-- Ordered deliveries, numbered by one counter. Empty while transactions have one partition.
CREATE TABLE {s}.lane (
    number bigint GENERATED ALWAYS AS IDENTITY,
    key bytea NOT NULL,
    stream bytea NOT NULL,
    PRIMARY KEY (key, number)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);
