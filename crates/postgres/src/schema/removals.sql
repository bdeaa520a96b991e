-- The removal of old streams. A migration replaces the functions of 0.4.0, which run two statements
-- for each stream.
--
-- Each name is looked up in a subquery, and its row is then deleted by its address, because a plan
-- for `name = ANY` may use only the kind from the index.

CREATE OR REPLACE FUNCTION {s}.remove_streams(_kind smallint, names bytea[]) RETURNS void
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_tidscan = on
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    WITH gone AS (
        DELETE FROM {s}.stream WHERE ctid = ANY (ARRAY(
            SELECT (SELECT ctid FROM {s}.stream WHERE kind = _kind AND name = wanted)
            FROM unnest(names) AS wanted
        )) RETURNING id
    )
    DELETE FROM {s}.record WHERE stream = ANY (ARRAY(SELECT id FROM gone));
END $$;

-- Removes those of these streams that are still old, and still in the share's blocks. The lock keeps
-- them there: a later holder could have read a stream, and append to it. In a store that is not
-- spread, nothing calls this function.
CREATE OR REPLACE FUNCTION {s}.remove_own_streams(
    _kind smallint, _epoch bigint, up_to bigint, names bytea[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_tidscan = on
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    own bit(256);
BEGIN
    SELECT blocks INTO own FROM {s}.share WHERE epoch = _epoch AND NOT has_ended FOR SHARE;
    WITH gone AS (
        DELETE FROM {s}.stream WHERE ctid = ANY (ARRAY(
            SELECT (SELECT ctid FROM {s}.stream WHERE kind = _kind AND name = wanted)
            FROM unnest(names) AS wanted
        )) AND get_bit(own, slot >> 8) = 1 AND last_position + 0 <= up_to
        RETURNING id
    )
    DELETE FROM {s}.record WHERE stream = ANY (ARRAY(SELECT id FROM gone));
END $$;
