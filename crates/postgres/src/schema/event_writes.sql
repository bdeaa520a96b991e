-- The writes of event stores and documents. Each runs inside a fenced batch.

-- The rows of `event_term` for one event, some perhaps twice.
CREATE FUNCTION {s}.terms_of(type bytea, tags bytea[]) RETURNS SETOF bytea
LANGUAGE sql IMMUTABLE AS $$
    SELECT 't'::bytea || type WHERE type IS NOT NULL UNION ALL SELECT 'g'::bytea || unnest(tags)
$$;

-- Makes `write_events`, `write_schemas`, `write_retention` and `write_subjects`. Each names its own
-- tables, so that its plans are kept.
DO $do$ DECLARE
    store text;
    body text := $body$
CREATE FUNCTION {s}.write_<store>(
    _number bigint, _position bigint, _at_ms bigint, _clock_resets bigint[], _is_importing boolean,
    positions bigint[], versions bigint[], ats_ms bigint[], id_hashes bigint[], contents bytea[],
    streams bytea[], ids bytea[], types bytea[], tag_lists text[], schema_versions bigint[],
    times bytea[], key_ids bigint[], datas bytea[], metadatas bytea[], sealeds bytea[],
    stream_names bytea[], firsts bigint[], lasts bigint[], eraseds bigint[], are_closed boolean[],
    locks bytea[], tokens bigint[],
    branches bytea[], are_prepared boolean[], states bytea[],
    cut_streams bytea[], cut_starts bigint[], cut_ends bigint[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    DELETE FROM {s}.event_head WHERE store = '<store>' AND number = _number - 1;
    INSERT INTO {s}.event_head (store, number, position, at_ms, clock_resets, is_importing)
        VALUES ('<store>', _number, _position, _at_ms, _clock_resets, _is_importing);
    IF cardinality(positions) > 0 THEN
        WITH added AS (
            INSERT INTO {s}.<event> (
                position, version, at_ms, id_hash, content, stream, id, type, tags, schema_version,
                time, key_id, data, metadata, sealed
            ) SELECT unnest(positions), unnest(versions), unnest(ats_ms), unnest(id_hashes),
                unnest(contents), unnest(streams), unnest(ids), unnest(types),
                unnest(tag_lists)::bytea[], unnest(schema_versions), unnest(times),
                unnest(key_ids), unnest(datas), unnest(metadatas), unnest(sealeds)
            RETURNING position, type, tags
        ) INSERT INTO {s}.<event>_term (term, position)
            SELECT DISTINCT term, position FROM added, {s}.terms_of(type, tags) term
            ORDER BY term, position;
    END IF;
    IF cardinality(stream_names) > 0 THEN
        INSERT INTO {s}.event_stream (store, name, first, last, erased, is_closed)
            SELECT '<store>', * FROM unnest(stream_names, firsts, lasts, eraseds, are_closed)
            ON CONFLICT (store, name) DO UPDATE SET first = excluded.first, last = excluded.last,
                erased = excluded.erased, is_closed = excluded.is_closed;
    END IF;
    IF cardinality(locks) > 0 THEN
        INSERT INTO {s}.event_token (store, name, token)
            SELECT '<store>', * FROM unnest(locks, tokens)
            ON CONFLICT (store, name) DO UPDATE SET token = excluded.token;
    END IF;
    IF cardinality(branches) > 0 THEN
        INSERT INTO {s}.event_branch (store, name, is_prepared, state)
            SELECT '<store>', * FROM unnest(branches, are_prepared, states)
            ON CONFLICT (store, name) DO UPDATE
                SET is_prepared = excluded.is_prepared, state = excluded.state;
    END IF;
    IF cardinality(cut_streams) > 0 THEN
        -- Rows are changed by their addresses, so that no plan joins them with a whole table.
        WITH cut AS (
            SELECT hit.* FROM unnest(cut_streams, cut_starts, cut_ends) AS cuts (name, low, high),
            LATERAL (
                SELECT ctid AS address, position, type, tags FROM {s}.<event>
                WHERE stream = name AND version >= low AND version < high OFFSET 0
            ) hit
        ), unlisted AS (
            DELETE FROM {s}.<event>_term WHERE ctid = ANY(ARRAY(
                SELECT hit.address FROM cut, {s}.terms_of(type, tags) wanted, LATERAL (
                    SELECT ctid AS address FROM {s}.<event>_term
                    WHERE term = wanted AND position = cut.position OFFSET 0
                ) hit
            ))
        ) UPDATE {s}.<event> SET content = substring(content FOR 4),
            stream = NULL, id = NULL, type = NULL, tags = NULL, schema_version = NULL,
            time = NULL, key_id = NULL, data = NULL, metadata = NULL, sealed = NULL
            WHERE ctid = ANY(ARRAY(SELECT address FROM cut));
    END IF;
END $$
$body$;
BEGIN
    FOREACH store IN ARRAY ARRAY['events', 'schemas', 'retention', 'subjects'] LOOP
        EXECUTE replace(replace(body, '<store>', store), '<event>',
            CASE store WHEN 'events' THEN 'event' ELSE store || '_event' END);
    END LOOP;
END $do$;

-- After an accepted loss: readers may have seen positions that are gone, so none is used again.
-- Only the users' events show their positions.
CREATE FUNCTION {s}.skip_events(least_position bigint) RETURNS void LANGUAGE sql AS $$
    INSERT INTO {s}.event_head (store, number, position, at_ms, clock_resets, is_importing)
        SELECT 'events', 1, 0, 0, '{}', false
        WHERE NOT EXISTS (SELECT FROM {s}.event_head WHERE store = 'events');
    WITH head AS (
        UPDATE {s}.event_head SET position = greatest(position + (1 << 24), least_position)
        WHERE store = 'events' RETURNING position, at_ms
    ) INSERT INTO {s}.event (position, version, at_ms, content)
        SELECT position, 0, at_ms, '' FROM head;
$$;

-- Records an outer key. Once everything is encrypted with it, no other one is needed.
CREATE FUNCTION {s}.set_outer_key(_id bigint, _is_complete boolean) RETURNS void LANGUAGE sql AS $$
    DELETE FROM {s}.outer_key WHERE id = _id OR _is_complete;
    INSERT INTO {s}.outer_key (id, is_complete) VALUES (_id, _is_complete);
$$;

CREATE FUNCTION {s}.encrypt_subjects(positions bigint[], key_ids bigint[], datas bytea[])
RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    given record;
BEGIN
    FOR given IN SELECT * FROM unnest(positions, key_ids, datas) AS t (position, key_id, data) LOOP
        UPDATE {s}.subjects_event SET key_id = given.key_id, data = given.data
            WHERE position = given.position;
    END LOOP;
END $$;

-- Adds or replaces a document. Without content, it is removed.
CREATE FUNCTION {s}.put_document(_collection text, _name bytea, _content bytea)
RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    IF _content IS NULL THEN
        DELETE FROM {s}.document WHERE collection = _collection AND name = _name;
    ELSE
        INSERT INTO {s}.document (collection, name, content) VALUES (_collection, _name, _content)
            ON CONFLICT (collection, name) DO UPDATE SET content = excluded.content;
    END IF;
END $$;
