-- The index of labels: the words that begin with `!#` in the row of each transaction that is not
-- open, at its last position. It adds only what is missing, to a store of either format.

CREATE TABLE IF NOT EXISTS {s}.stream_label (
    position bigint NOT NULL,
    word bytea NOT NULL,
    PRIMARY KEY (word, position)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 100000);

-- Bytes have no function that splits them. Their escaped form is ASCII, with the same spaces.
CREATE OR REPLACE FUNCTION {s}.label_words(label bytea) RETURNS SETOF bytea
LANGUAGE sql IMMUTABLE AS $$
    SELECT decode(word, 'escape')
    FROM unnest(string_to_array(encode(label, 'escape') COLLATE "C", ' ')) AS word
    WHERE starts_with(word, '!#')
$$;

CREATE OR REPLACE FUNCTION {s}.remove_labels(label bytea, _position bigint) RETURNS void
LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    _word bytea;
BEGIN
    FOR _word IN SELECT * FROM {s}.label_words(label) LOOP
        DELETE FROM {s}.stream_label WHERE word = _word AND position = _position;
    END LOOP;
END $$;

-- Settings and `ON CONFLICT` would nearly double its cost. It needs neither: the insert reads no
-- table, a row has no word twice, and no position is used twice.
CREATE OR REPLACE FUNCTION {s}.index_labels() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_OP <> 'INSERT' AND NOT OLD.is_open THEN
        PERFORM {s}.remove_labels(OLD.label, OLD.last_position);
    END IF;
    IF TG_OP <> 'DELETE' AND NOT NEW.is_open THEN
        INSERT INTO {s}.stream_label (position, word)
            SELECT NEW.last_position, * FROM {s}.label_words(NEW.label);
    END IF;
    RETURN NULL;
END $$;

-- The transaction of a row of the index. Callers inline it. The range and the order leave only the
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
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    rarest bytea := words[1];
    newest refcursor;
    seen bigint := 0;
    found_lines bigint := 0;
BEGIN
    IF cardinality(words) > 1 THEN
        SELECT w INTO rarest FROM unnest(words) AS w ORDER BY (
            SELECT count(*) FROM (SELECT FROM {s}.stream_label WHERE word = w LIMIT 1000) AS few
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
-- it reads at most `most` rows of each.
CREATE OR REPLACE FUNCTION {s}.find_labelled(prefix bytea, most bigint)
RETURNS SETOF {s}.stream LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    -- No UTF-8 has this byte.
    _word bytea := prefix || decode('ff', 'hex');
    positions bigint[] := '{}';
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
    RETURN QUERY
        (SELECT * FROM {s}.stream
            WHERE kind = 1 AND is_open AND position(' '::bytea || prefix IN label) > 0
            ORDER BY last_position DESC LIMIT most)
        UNION ALL SELECT s.* FROM unnest(positions) AS p, {s}.closed_at(p) s
        ORDER BY last_position DESC LIMIT most;
END $$;

-- This comes last, because it makes appends wait until the transaction ends.
DO $$ BEGIN
    CREATE TRIGGER index_added_labels AFTER INSERT ON {s}.stream FOR EACH ROW
        WHEN (NEW.kind = 1 AND NOT NEW.is_open AND position(' !#'::bytea IN NEW.label) > 0)
        EXECUTE FUNCTION {s}.index_labels();
    CREATE TRIGGER index_changed_labels AFTER UPDATE ON {s}.stream FOR EACH ROW
        WHEN (NEW.kind = 1 AND (NOT NEW.is_open AND position(' !#'::bytea IN NEW.label) > 0
            OR NOT OLD.is_open AND position(' !#'::bytea IN OLD.label) > 0))
        EXECUTE FUNCTION {s}.index_labels();
    CREATE TRIGGER index_removed_labels AFTER DELETE ON {s}.stream FOR EACH ROW
        WHEN (OLD.kind = 1 AND NOT OLD.is_open AND position(' !#'::bytea IN OLD.label) > 0)
        EXECUTE FUNCTION {s}.index_labels();
EXCEPTION WHEN duplicate_object THEN
    NULL;
END $$;
