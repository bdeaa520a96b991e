-- The reads of a log. Each sees `stream` and `finished` in one snapshot, so it misses no stream that
-- moves between them. A migration replaces the functions that know only `stream`.

-- A page of each stream that exists, after a version. `place` is that of its name, from 1. A stream
-- without such records has one row, with nulls.
CREATE OR REPLACE FUNCTION {s}.pages(_kind smallint, names bytea[], after bigint, most bigint)
RETURNS TABLE (
    place bigint, first_version bigint, last_version bigint,
    "position" bigint, version bigint, at_ms bigint, body bytea
) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
DECLARE
    generations smallint[] := {s}.generations_of(_kind, names);
BEGIN
    RETURN QUERY
        SELECT n.place, s.first_version, s.last_version, r.position, r.version, r.at_ms, r.body
        FROM unnest(names) WITH ORDINALITY AS n (name, place)
        CROSS JOIN LATERAL (
            SELECT s.id, s.first_version, s.last_version, s.last_position, s.changed_at_ms,
                NULL::bytea AS bundle
            FROM {s}.stream s WHERE s.kind = _kind AND s.name = n.name
            UNION ALL
            SELECT NULL, f.first_version, f.last_version, f.last_position, f.changed_at_ms, f.bundle
            FROM {s}.finished f
            WHERE f.generation = ANY (generations) AND f.kind = _kind AND f.name = n.name
            LIMIT 1
        ) AS s
        LEFT JOIN LATERAL (
            (SELECT r.position, r.version, r.at_ms, r.body FROM {s}.record r
                WHERE r.stream = s.id AND r.version > greatest(after, s.first_version - 1)
                ORDER BY r.version LIMIT most)
            UNION ALL SELECT s.last_position, s.last_version, s.changed_at_ms, s.bundle
                WHERE s.id IS NULL AND s.last_version > after AND most > 0
        ) AS r ON true;
END $$;

-- The places, from 1, of the names whose streams exist. New names that rise with time, as the SDKs'
-- own do, need only one search: no stream lies between the lowest and the highest of them.
CREATE OR REPLACE FUNCTION {s}.existing(_kind smallint, names bytea[]) RETURNS bigint[]
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
DECLARE
    lowest bytea;
    highest bytea;
    _name bytea;
BEGIN
    FOREACH _name IN ARRAY names LOOP
        lowest := least(lowest, _name);
        highest := greatest(highest, _name);
    END LOOP;
    -- `finished` comes first and ends the search for random names at once. In `stream`, that search
    -- would walk over the rows that have moved, as long as an old snapshot keeps them.
    PERFORM FROM {s}.finished WHERE generation = ANY ({s}.generations(_kind))
            AND kind = _kind AND name BETWEEN lowest AND highest
        UNION ALL SELECT FROM {s}.stream WHERE kind = _kind AND name BETWEEN lowest AND highest
        LIMIT 1;
    IF NOT FOUND THEN
        RETURN '{}';
    END IF;
    RETURN ARRAY(SELECT place FROM {s}.pages(_kind, names, 0, 0));
END $$;

-- The first rows after a position, of every stream that has changed since, so it is quick only near
-- the end. The caller sorts the records, because those of a bundle lie between other rows'.
CREATE OR REPLACE FUNCTION {s}.tail(_kind smallint, after bigint, most bigint)
RETURNS TABLE (name bytea, "position" bigint, version bigint, at_ms bigint, body bytea)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN QUERY
        SELECT s.name, r.position, r.version, r.at_ms, r.body
        FROM (
            (SELECT * FROM {s}.stream WHERE kind = _kind AND last_position > after
                AND is_open ORDER BY last_position)
            UNION ALL (SELECT * FROM {s}.stream WHERE kind = _kind AND last_position > after
                AND NOT is_open AND is_kept ORDER BY last_position)
            UNION ALL (SELECT * FROM {s}.stream WHERE kind = _kind AND last_position > after
                AND NOT is_open AND NOT is_kept ORDER BY last_position)
        ) AS s
        CROSS JOIN LATERAL (
            SELECT * FROM {s}.record r
            WHERE r.stream = s.id AND r.version > s.last_version - (s.last_position - after)
                AND r.position > after
            ORDER BY r.version LIMIT most
        ) AS r
        UNION ALL SELECT f.name, f.last_position, f.last_version, f.changed_at_ms, f.bundle
            FROM {s}.finished f WHERE f.kind + 0 = _kind AND f.last_position > after;
END $$;

CREATE OR REPLACE FUNCTION {s}.marked(_kind smallint, _mark bytea) RETURNS SETOF bytea
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
BEGIN
    -- The differences keep all other indexes out of the plan.
    RETURN QUERY SELECT name FROM {s}.stream WHERE mark = _mark AND kind - _kind = 0
        UNION ALL SELECT name FROM {s}.finished WHERE mark = _mark AND kind - _kind = 0 LIMIT 1;
END $$;

-- The streams in a range of names, in no order. Callers inline it.
CREATE OR REPLACE FUNCTION {s}.streams_between(_kind smallint, lowest bytea, below bytea)
RETURNS TABLE (
    name bytea, state bytea, label bytea, is_open boolean,
    changed_at_ms bigint, last_position bigint
) LANGUAGE sql STABLE AS $$
    SELECT name, state, label, is_open, changed_at_ms, last_position FROM {s}.stream
        WHERE kind = _kind AND name >= lowest AND name < below
    UNION ALL SELECT name, state, label, false, changed_at_ms, last_position FROM {s}.finished
        WHERE generation = ANY ({s}.generations(_kind)) AND kind = _kind
            AND name >= lowest AND name < below
    OFFSET 0
$$;

-- A page of a list, the last changed first. `word` is searched for in the label with a space at
-- both ends. A page that has looked at `walk` streams and is not full ends with a nameless row.
CREATE OR REPLACE FUNCTION {s}.list(
    _kind smallint, before bigint, most bigint, walk bigint, only_open boolean,
    states bytea[], word bytea, word_start bytea, prefix bytea
) RETURNS TABLE (
    name bytea, state bytea, label bytea, is_open boolean,
    changed_at_ms bigint, last_position bigint
) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    -- No UTF-8 has this byte.
    prefix_end bytea := prefix || decode('ff', 'hex');
    newest refcursor;
    line record;
    seen bigint := 0;
    found_lines bigint := 0;
BEGIN
    IF only_open THEN
        walk := NULL;
        OPEN newest NO SCROLL FOR SELECT * FROM {s}.stream s
            WHERE s.kind = _kind AND s.is_open AND s.last_position < before
            ORDER BY s.last_position DESC;
    ELSIF length(prefix) > 0 AND walk > (
        SELECT count(*) FROM (
            SELECT FROM {s}.streams_between(_kind, prefix, prefix_end) LIMIT walk
        ) AS few
    ) THEN
        OPEN newest NO SCROLL FOR SELECT * FROM {s}.streams_between(_kind, prefix, prefix_end) s
            WHERE s.last_position < before ORDER BY s.last_position DESC;
    ELSE
        OPEN newest NO SCROLL FOR SELECT * FROM (
            (SELECT s.name, s.state, s.label, s.is_open, s.changed_at_ms, s.last_position
                FROM {s}.stream s WHERE s.kind = _kind AND s.last_position < before
                AND s.is_open ORDER BY s.last_position DESC)
            UNION ALL (SELECT s.name, s.state, s.label, s.is_open, s.changed_at_ms, s.last_position
                FROM {s}.stream s WHERE s.kind = _kind AND s.last_position < before
                AND NOT s.is_open AND s.is_kept ORDER BY s.last_position DESC)
            UNION ALL (SELECT s.name, s.state, s.label, s.is_open, s.changed_at_ms, s.last_position
                FROM {s}.stream s WHERE s.kind = _kind AND s.last_position < before
                AND NOT s.is_open AND NOT s.is_kept ORDER BY s.last_position DESC)
            UNION ALL (SELECT f.name, f.state, f.label, false, f.changed_at_ms, f.last_position
                FROM {s}.finished f WHERE f.kind + 0 = _kind AND f.last_position < before
                ORDER BY f.last_position DESC)
        ) AS s ORDER BY s.last_position DESC;
    END IF;
    WHILE found_lines < most LOOP
        FETCH newest INTO line;
        EXIT WHEN NOT FOUND;
        seen := seen + 1;
        last_position := line.last_position;
        IF (cardinality(states) = 0 OR line.state = ANY (states))
            AND line.name >= prefix AND line.name < prefix_end
            AND position(word IN ' '::bytea || line.label || ' '::bytea) > 0
            AND position(word_start IN ' '::bytea || line.label) > 0
        THEN
            name := line.name; state := line.state; label := line.label;
            is_open := line.is_open; changed_at_ms := line.changed_at_ms;
            found_lines := found_lines + 1;
            RETURN NEXT;
        END IF;
        IF seen >= walk AND found_lines < most THEN
            name := NULL;
            RETURN NEXT;
            EXIT;
        END IF;
    END LOOP;
    CLOSE newest;
END $$;

-- One of the names in a range, if there is any.
CREATE OR REPLACE FUNCTION {s}.any_name(_kind smallint, lowest bytea, below bytea)
RETURNS SETOF bytea LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT name FROM {s}.streams_between(_kind, lowest, below) LIMIT 1;
END $$;

-- The name that follows the `skipped` highest ones of a range.
CREATE OR REPLACE FUNCTION {s}.end_of_walk(_kind smallint, lowest bytea, below bytea, skipped bigint)
RETURNS SETOF bytea LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT name FROM {s}.streams_by_name(_kind, lowest, below)
        ORDER BY name DESC OFFSET skipped LIMIT 1;
END $$;

-- A page of a range of names, the highest first. The filters are those of `list`.
CREATE OR REPLACE FUNCTION {s}.list_by_name(
    _kind smallint, lowest bytea, below bytea, most bigint, since_ms bigint, only_open boolean,
    states bytea[], word bytea, word_start bytea
) RETURNS TABLE (
    name bytea, state bytea, label bytea, is_open boolean,
    changed_at_ms bigint, last_position bigint
) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT s.name, s.state, s.label, s.is_open, s.changed_at_ms, s.last_position
        FROM (
            SELECT * FROM {s}.streams_by_name(_kind, lowest, below) w ORDER BY w.name DESC OFFSET 0
        ) AS s
        WHERE s.changed_at_ms >= since_ms AND (s.is_open OR NOT only_open)
            AND (cardinality(states) = 0 OR s.state = ANY (states))
            AND position(word IN ' '::bytea || s.label || ' '::bytea) > 0
            AND position(word_start IN ' '::bytea || s.label) > 0
        ORDER BY s.name DESC LIMIT most;
END $$;

-- The highest names below one, and their marks, in one row.
CREATE OR REPLACE FUNCTION {s}.marks_below(_kind smallint, below bytea, most bigint)
RETURNS TABLE (names bytea[], marks bytea[]) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT array_agg(name), array_agg(coalesce(mark, '')) FROM (
        SELECT name, mark FROM {s}.streams_by_name(_kind, '', below) ORDER BY name DESC LIMIT most
    ) AS page;
END $$;
