-- Lists by label. Both indexes of labels are read: that of `stream`, and that of `finished`.

-- The transaction of a row of `stream_label`. Callers inline it. The range and the order leave only the
-- index `stream_closed` to their plans.
CREATE OR REPLACE FUNCTION {s}.closed_at(_position bigint) RETURNS SETOF {s}.stream
LANGUAGE sql STABLE AS $$
    SELECT * FROM {s}.stream WHERE kind = 1 AND NOT is_open AND NOT is_kept
        AND last_position BETWEEN _position AND _position
    ORDER BY last_position LIMIT 1
$$;

-- As `list`, for the transactions that have all of `words`. It walks those with the rarest one.
CREATE OR REPLACE FUNCTION {s}.list_labelled(
    words bytea[], before bigint, most bigint, walk bigint, only_open boolean,
    states bytea[], _word bytea, word_start bytea, prefix bytea
) RETURNS TABLE (
    name bytea, state bytea, label bytea, is_open boolean,
    changed_at_ms bigint, last_position bigint
) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    rarest bytea := words[1];
    newest refcursor;
    seen bigint := 0;
    found_lines bigint := 0;
BEGIN
    IF cardinality(words) > 1 THEN
        SELECT w INTO rarest FROM unnest(words) AS w ORDER BY (
            SELECT count(*) FROM (
                SELECT FROM {s}.stream_label WHERE word = w
                UNION ALL SELECT FROM {s}.finished_label
                    WHERE generation = ANY ({s}.generations(1::smallint)) AND word = w
                LIMIT 1000
            ) AS few
        ) LIMIT 1;
    END IF;
    OPEN newest NO SCROLL FOR SELECT * FROM (
        (SELECT s.name, s.state, s.label, s.is_open, s.changed_at_ms, s.last_position
            FROM {s}.stream s WHERE s.kind = 1 AND s.is_open AND s.last_position < before
                AND position(rarest IN s.label) > 0
            ORDER BY s.last_position DESC)
        UNION ALL (SELECT s.name, s.state, s.label, s.is_open, s.changed_at_ms, l.position
            FROM {s}.stream_label l, {s}.closed_at(l.position) s
            WHERE NOT only_open AND l.word = rarest AND l.position < before
            ORDER BY l.position DESC)
        UNION ALL (SELECT f.name, f.state, f.label, false, f.changed_at_ms, l.position
            FROM {s}.labelled_positions(rarest, before) l, {s}.finished_at(1::smallint, l.position) f
            WHERE NOT only_open ORDER BY l.position DESC)
    ) AS s ORDER BY s.last_position DESC;
    WHILE found_lines < most LOOP
        FETCH newest INTO name, state, label, is_open, changed_at_ms, last_position;
        EXIT WHEN NOT FOUND;
        seen := seen + 1;
        IF (cardinality(states) = 0 OR state = ANY (states))
            AND substring(name FOR length(prefix)) = prefix
            AND position(_word IN ' '::bytea || label || ' '::bytea) > 0
            AND position(word_start IN ' '::bytea || label) > 0
        THEN
            -- This needs a query, so it comes after the tests that need none.
            IF words <@ ARRAY(SELECT * FROM {s}.label_words(label)) THEN
                found_lines := found_lines + 1;
                RETURN NEXT;
            END IF;
        END IF;
        IF seen >= walk AND found_lines < most THEN
            name := NULL;
            RETURN NEXT;
            EXIT;
        END IF;
    END LOOP;
    CLOSE newest;
END $$;

-- The newest transactions with a word that has this prefix. It skips from one word to the next, so
-- it reads at most `most` rows of each in each generation. Only the columns of a list are filled.
-- No replacement may remove the default. So the migration of 0.5.0 fails here, instead of putting
-- back functions that miss `finished`.
CREATE OR REPLACE FUNCTION {s}.find_labelled(prefix bytea, most bigint DEFAULT 1)
RETURNS SETOF {s}.stream LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    -- No UTF-8 has this byte.
    prefix_end bytea := prefix || decode('ff', 'hex');
    _word bytea := prefix_end;
    _generation smallint;
    positions bigint[] := '{}';
    line {s}.stream;
BEGIN
    LOOP
        SELECT word INTO _word FROM {s}.stream_label WHERE word >= prefix AND word < _word
            ORDER BY word DESC LIMIT 1;
        EXIT WHEN NOT FOUND;
        positions := ARRAY(
            (SELECT position FROM {s}.stream_label WHERE word = _word ORDER BY 1 DESC LIMIT most)
            UNION SELECT unnest(positions) ORDER BY 1 DESC LIMIT most
        );
    END LOOP;
    FOREACH _generation IN ARRAY {s}.generations(1::smallint) LOOP
        _word := prefix_end;
        LOOP
            SELECT word INTO _word FROM {s}.finished_label
                WHERE generation = _generation AND word >= prefix AND word < _word
                ORDER BY word DESC LIMIT 1;
            EXIT WHEN NOT FOUND;
            positions := ARRAY(
                (SELECT position FROM {s}.finished_label
                    WHERE generation = _generation AND word = _word ORDER BY 1 DESC LIMIT most)
                UNION SELECT unnest(positions) ORDER BY 1 DESC LIMIT most
            );
        END LOOP;
    END LOOP;
    FOR line.name, line.state, line.label, line.is_open, line.changed_at_ms, line.last_position IN
        (SELECT name, state, label, is_open, changed_at_ms, last_position FROM {s}.stream
            WHERE kind = 1 AND is_open AND position(' '::bytea || prefix IN label) > 0
            ORDER BY last_position DESC LIMIT most)
        UNION ALL SELECT name, state, label, is_open, changed_at_ms, last_position
            FROM unnest(positions) AS p, {s}.closed_at(p)
        UNION ALL SELECT name, state, label, false, changed_at_ms, last_position
            FROM unnest(positions) AS p, {s}.finished_at(1::smallint, p)
        ORDER BY last_position DESC LIMIT most
    LOOP
        RETURN NEXT line;
    END LOOP;
END $$;
