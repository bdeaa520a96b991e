-- The index of labels in `stream`: the words that begin with `!#` in the row of each transaction that
-- is not open, at its last position. It adds only what is missing, to a store of either format.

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
