-- Finished streams, each in one row with all its records. "Generations" in
-- docs/internals/cluster.md has the reasons. This file adds only what is missing.
--
-- A name is in `stream` or in `finished`, never in both. The generation only keeps the index entries
-- of recent rows together: a row may have any generation, and every lookup tries all of them.

CREATE TABLE IF NOT EXISTS {s}.finished (
    first_position bigint NOT NULL,
    first_version bigint NOT NULL,
    last_position bigint NOT NULL,
    last_version bigint NOT NULL,
    changed_at_ms bigint NOT NULL,
    slot integer NOT NULL,
    generation smallint NOT NULL CHECK (generation BETWEEN 0 AND 31),
    kind smallint NOT NULL,
    name bytea NOT NULL,
    state bytea NOT NULL,
    label bytea NOT NULL,
    mark bytea,
    bundle bytea NOT NULL,
    PRIMARY KEY (generation, kind, name)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 10000);

-- As `stream_label`, in the generation of the label's transaction.
CREATE TABLE IF NOT EXISTS {s}.finished_label (
    position bigint NOT NULL,
    generation smallint NOT NULL,
    word bytea NOT NULL,
    PRIMARY KEY (generation, word, position)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 10000);

DO $$ BEGIN
    -- Even with `IF NOT EXISTS`, these statements would make appends wait.
    PERFORM FROM pg_class WHERE relname = 'finished_position'
        AND relnamespace = (SELECT relnamespace FROM pg_class WHERE oid = (
            SELECT tableoid FROM {s}.meta
        ));
    IF FOUND THEN
        RETURN;
    END IF;
    -- The sum keeps this index out of lookups by name, and the primary key out of those by position.
    CREATE INDEX finished_position ON {s}.finished ((kind + 0), last_position);
    CREATE INDEX finished_mark ON {s}.finished (mark) WHERE mark IS NOT NULL;
    -- Its packs are compressed already.
    ALTER TABLE {s}.finished ALTER bundle SET STORAGE EXTERNAL;
    -- Most of their rows now live for a moment, and only early vacuums keep their indexes small.
    -- Truncating would lock the table, and the pages are needed again at once.
    ALTER TABLE {s}.stream SET (
        autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 2000,
        autovacuum_analyze_threshold = 100000, vacuum_truncate = false
    );
    ALTER TABLE {s}.record SET (
        autovacuum_vacuum_scale_factor = 0.01, autovacuum_vacuum_threshold = 2000,
        autovacuum_analyze_threshold = 100000, vacuum_truncate = false
    );
END $$;

-- The generations of a log. Locks and groups have none, because they are used again and again.
CREATE OR REPLACE FUNCTION {s}.generations(_kind smallint) RETURNS smallint[]
LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN _kind IN (1, 3, 12) THEN '{
        0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15,
        16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31
    }'::smallint[] ELSE '{}' END
$$;

-- The generations that may have one of these names. One search of each then serves all the names, if
-- they rise with time as the SDKs' own do. Its plan needs the settings that its callers have.
CREATE OR REPLACE FUNCTION {s}.generations_of(_kind smallint, names bytea[]) RETURNS smallint[]
LANGUAGE plpgsql STABLE AS $$
DECLARE
    lowest bytea := names[1];
    highest bytea := names[1];
    _name bytea;
BEGIN
    IF cardinality(names) < 4 THEN
        RETURN {s}.generations(_kind);
    END IF;
    FOREACH _name IN ARRAY names LOOP
        lowest := least(lowest, _name);
        highest := greatest(highest, _name);
    END LOOP;
    RETURN ARRAY(
        SELECT f.generation FROM unnest({s}.generations(_kind)) AS wanted, LATERAL (
            SELECT generation FROM {s}.finished
            WHERE generation = wanted AND kind = _kind AND name BETWEEN lowest AND highest LIMIT 1
        ) AS f
    );
END $$;

-- Two functions with an ordered subquery for each generation. Callers inline them, and PostgreSQL
-- then merges the subqueries row by row, where it would otherwise sort all their rows.
DO $do$
DECLARE
    by_name text;
    by_position text;
BEGIN
    SELECT string_agg(format($$(
            SELECT name, state, label, false, changed_at_ms, last_position, mark FROM {s}.finished
            WHERE generation = %s AND kind = _kind AND name >= lowest AND name < below
            ORDER BY name DESC
        )$$, generation), ' UNION ALL '),
        string_agg(format($$(
            SELECT position FROM {s}.finished_label
            WHERE generation = %s AND word = _word AND position < before ORDER BY position DESC
        )$$, generation), ' UNION ALL ')
        INTO by_name, by_position FROM unnest({s}.generations(1::smallint)) AS generation;
    EXECUTE format($create$
        CREATE OR REPLACE FUNCTION {s}.streams_by_name(_kind smallint, lowest bytea, below bytea)
        RETURNS TABLE (
            name bytea, state bytea, label bytea, is_open boolean,
            changed_at_ms bigint, last_position bigint, mark bytea
        ) LANGUAGE sql STABLE AS $$(
            SELECT name, state, label, is_open, changed_at_ms, last_position, mark FROM {s}.stream
            WHERE kind = _kind AND name >= lowest AND name < below ORDER BY name DESC
        ) UNION ALL %s$$
    $create$, by_name);
    EXECUTE format($create$
        CREATE OR REPLACE FUNCTION {s}.labelled_positions(_word bytea, before bigint)
        RETURNS TABLE ("position" bigint) LANGUAGE sql STABLE AS $$%s$$
    $create$, by_position);
END $do$;

-- The finished stream whose last record has this position. Callers inline it. The range and the
-- order leave only the index `finished_position` to their plans.
CREATE OR REPLACE FUNCTION {s}.finished_at(_kind smallint, _position bigint)
RETURNS SETOF {s}.finished LANGUAGE sql STABLE AS $$
    SELECT * FROM {s}.finished WHERE kind + 0 = _kind AND last_position BETWEEN _position AND _position
    ORDER BY last_position LIMIT 1
$$;

-- Deletes the rows at these addresses, with their labels, and returns them.
CREATE OR REPLACE FUNCTION {s}.take_finished(addresses tid[]) RETURNS SETOF {s}.finished
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_tidscan = on
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN QUERY
        WITH gone AS (
            DELETE FROM {s}.finished WHERE ctid = ANY (addresses) RETURNING *
        ), labels_gone AS (
            DELETE FROM {s}.finished_label WHERE ctid = ANY (ARRAY(
                SELECT (
                    SELECT l.ctid FROM {s}.finished_label l WHERE l.generation = gone.generation
                        AND l.word = _word AND l.position = gone.last_position
                ) FROM gone, {s}.label_words(gone.label) AS _word WHERE gone.kind = 1
            ))
        )
        SELECT * FROM gone;
END $$;

-- The last positions of the oldest finished streams in these blocks.
CREATE OR REPLACE FUNCTION {s}.old_finished(
    _kind smallint, blocks bit(256), after bigint, up_to bigint, most bigint
) RETURNS SETOF bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT last_position FROM {s}.finished
        WHERE kind + 0 = _kind AND last_position > after AND last_position <= up_to
            AND get_bit(blocks, slot >> 8) = 1
        ORDER BY last_position LIMIT most;
END $$;

-- Removes the finished streams that still end at these positions. A share gives its epoch, and
-- removes only from the blocks that it still has, as in `remove_own_streams`.
CREATE OR REPLACE FUNCTION {s}.remove_finished(
    _kind smallint, share_epoch bigint, positions bigint[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
DECLARE
    own bit(256) := ~0::bit(256);
BEGIN
    IF share_epoch IS NOT NULL THEN
        SELECT blocks INTO own FROM {s}.share WHERE epoch = share_epoch AND NOT has_ended FOR SHARE;
    END IF;
    PERFORM {s}.take_finished(ARRAY(
        SELECT (
            SELECT ctid FROM {s}.finished
            WHERE kind + 0 = _kind AND last_position = wanted AND get_bit(own, slot >> 8) = 1
        ) FROM unnest(positions) AS wanted
    ));
END $$;
