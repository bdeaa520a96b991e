-- Format 2: the logs of transactions and keys, which shares write side by side.

-- Positions. A sequence keeps no lock until the commit, so no share waits for another one. In
-- return, positions have gaps, and a lower one may become visible later.
CREATE SEQUENCE {s}.position_1 MINVALUE 0 START 0;
CREATE SEQUENCE {s}.position_3 MINVALUE 0 START 0;

-- These three run with the rights of their owner, so that nodes need no rights on sequences.
CREATE FUNCTION {s}.next_positions(_kind smallint, count integer) RETURNS bigint[]
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    counter regclass :=
        CASE _kind WHEN 1 THEN '{s}.position_1'::regclass ELSE '{s}.position_3'::regclass END;
BEGIN
    RETURN ARRAY(SELECT nextval(counter) FROM generate_series(1, count));
END $$;

-- The last position that was given out, whatever the caller's snapshot is.
CREATE FUNCTION {s}.last_position(_kind smallint) RETURNS bigint
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT CASE _kind WHEN 1 THEN (SELECT last_value FROM {s}.position_1)
        ELSE (SELECT last_value FROM {s}.position_3) END
$$;

-- Lets the counters go on after the last batches of the partitions 1 and 3. No share may live.
CREATE FUNCTION {s}.raise_positions() RETURNS void
LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT setval(counter, greatest(
        {s}.last_position(kind), (SELECT max(position) FROM {s}.batch WHERE partition = kind)
    )) FROM (
        VALUES (1::smallint, '{s}.position_1'::regclass), (3::smallint, '{s}.position_3'::regclass)
    ) AS counters (kind, counter)
$$;

-- Called by `accept_loss`, after it has ended all shares and skipped the partitions 1 to 4. Their
-- positions are only those of the owner's last note of age.
CREATE FUNCTION {s}.skip_shared_logs(now_us bigint) RETURNS void LANGUAGE sql AS $$
    UPDATE {s}.partition
        SET loss_position = greatest(now_us, loss_position, {s}.last_position(id) + 16777216)
        WHERE id IN (1, 3);
    UPDATE {s}.batch b SET position = p.loss_position FROM {s}.partition p
        WHERE p.id IN (1, 3) AND b.partition = p.id
            AND b.number = (SELECT max(number) FROM {s}.batch WHERE partition = p.id);
    SELECT {s}.raise_positions();
$$;

-- So that a share finds its own old streams without looking at those of others. The sum keeps this
-- index out of all other plans.
CREATE INDEX stream_old ON {s}.stream ((kind * 256 + (slot >> 8)), last_position)
    WHERE NOT is_open AND NOT is_kept AND (kind + 0) IN (1, 3);

-- An ordered delivery's number is 256 times the position at which it has entered, plus its branch.
-- The one whose turn it is has the number 0, so a lower number that becomes visible later cannot
-- pass it. The empty key has a row for each block whose deliveries are not all here yet.
ALTER TABLE {s}.lane ALTER number DROP IDENTITY, ADD branch smallint NOT NULL DEFAULT 0;
CREATE INDEX lane_stream ON {s}.lane (stream);

-- Old streams of these blocks, a block after the other.
CREATE FUNCTION {s}.old_streams_in(_kind smallint, blocks integer[], up_to bigint, most bigint)
RETURNS SETOF bytea LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    block integer;
    found_rows bigint;
BEGIN
    FOREACH block IN ARRAY blocks LOOP
        RETURN QUERY SELECT name FROM {s}.stream
            WHERE NOT is_open AND NOT is_kept AND (kind + 0) IN (1, 3)
                AND kind * 256 + (slot >> 8) = _kind * 256 + block AND last_position <= up_to
            ORDER BY last_position LIMIT most;
        GET DIAGNOSTICS found_rows = ROW_COUNT;
        most := most - found_rows;
        EXIT WHEN most <= 0;
    END LOOP;
END $$;

-- Looks at `walk` open streams, the last changed first, and returns those in these blocks. If there
-- may be more, the last row has no name, and the position at which to go on.
CREATE FUNCTION {s}.open_streams_in(_kind smallint, blocks bit(256), before bigint, walk bigint)
RETURNS TABLE (
    name bytea, state bytea, label bytea, is_open boolean,
    changed_at_ms bigint, last_position bigint
) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN QUERY
        SELECT CASE WHEN is_copy THEN NULL ELSE s.name END, s.state, s.label, s.is_open,
            s.changed_at_ms, s.last_position
        FROM (
            SELECT *, row_number() OVER (ORDER BY o.last_position DESC) AS seen FROM {s}.stream o
            WHERE o.kind = _kind AND o.is_open AND o.last_position < before
            ORDER BY o.last_position DESC LIMIT walk
        ) AS s CROSS JOIN LATERAL (
            SELECT false WHERE get_bit(blocks, s.slot >> 8) = 1
            UNION ALL SELECT true WHERE s.seen = walk
        ) AS copies (is_copy);
END $$;

-- Makes a read wait for the standby, since the lock is a write. What its snapshot has of other
-- writers can then no longer be lost, and a former primary cannot answer.
CREATE FUNCTION {s}.settle(accept_unreplicated boolean) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    PERFORM FROM {s}.meta FOR KEY SHARE;
    RETURN true;
END $$;

-- The first two of each lane. `place` is that of its key, from 1.
CREATE FUNCTION {s}.lane_fronts(keys bytea[])
RETURNS TABLE (place bigint, stream bytea, branch smallint, number bigint) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT k.place, l.stream, l.branch, l.number
        FROM unnest(keys) WITH ORDINALITY AS k (key, place) CROSS JOIN LATERAL (
            SELECT * FROM {s}.lane l WHERE l.key = k.key ORDER BY l.number LIMIT 2
        ) AS l;
END $$;

-- Gives the turn to each of these deliveries that is the first of its lane. Only its holder asks.
-- Two may each see their own as the first; then the primary key decides. The keys are sorted.
CREATE FUNCTION {s}.give_turns(keys bytea[], numbers bigint[]) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off
SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    asked record;
    first record;
BEGIN
    PERFORM FROM {s}.lane WHERE key = '' ORDER BY number LIMIT 1;
    IF FOUND THEN
        RETURN;
    END IF;
    FOR asked IN SELECT * FROM unnest(keys, numbers) AS a (key, number) LOOP
        SELECT * INTO first FROM {s}.lane WHERE key = asked.key ORDER BY number LIMIT 1;
        CONTINUE WHEN first.number IS DISTINCT FROM asked.number;
        INSERT INTO {s}.lane (key, number, stream, branch)
            VALUES (asked.key, 0, first.stream, first.branch) ON CONFLICT DO NOTHING;
        IF FOUND THEN
            DELETE FROM {s}.lane WHERE key = asked.key AND number = asked.number;
        END IF;
    END LOOP;
END $$;

-- Puts deliveries where they have entered, and notes that these blocks have all of theirs here.
CREATE FUNCTION {s}.fill_lanes(
    blocks integer[], keys bytea[], positions bigint[], streams bytea[], branches smallint[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
DECLARE
    one record;
BEGIN
    FOR one IN
        SELECT * FROM unnest(keys, positions, streams, branches) AS p (key, at, stream, branch)
    LOOP
        DELETE FROM {s}.lane WHERE stream = one.stream AND branch = one.branch;
        INSERT INTO {s}.lane (key, number, stream, branch)
            VALUES (one.key, one.at * 256 + one.branch, one.stream, one.branch);
    END LOOP;
    DELETE FROM {s}.lane WHERE key = '' AND number = ANY (blocks);
END $$;

-- The answers of keys expire by a time that all shares must agree on. It follows the store's clock,
-- and goes on from how long the log was open before.
ALTER TABLE {s}.meta ADD keys_origin_ms bigint NOT NULL DEFAULT 0;
CREATE FUNCTION {s}.time_of_keys() RETURNS bigint LANGUAGE sql AS $$
    SELECT (extract(epoch FROM clock_timestamp()) * 1000)::bigint - keys_origin_ms FROM {s}.meta
$$;

-- Lets shares go on with streams that one writer has written, or that were imported.
CREATE FUNCTION {s}.share_logs() RETURNS void LANGUAGE sql AS $$
    SELECT {s}.raise_positions();
    UPDATE {s}.meta SET keys_origin_ms = keys_origin_ms + {s}.time_of_keys()
        - (SELECT coalesce(max(open_ms), 0) FROM {s}.batch WHERE partition = 3);
    INSERT INTO {s}.lane (key, number, stream)
        SELECT DISTINCT ''::bytea, slot >> 8, ''::bytea FROM {s}.stream WHERE kind = 1 AND is_open
        ON CONFLICT DO NOTHING;
$$;
SELECT {s}.share_logs();

CREATE OR REPLACE FUNCTION {s}.finish_log(
    _kind smallint, _cluster text, _log_id bigint, _secret bytea, last_epoch bigint,
    _loss_epoch bigint, _loss_position bigint, holds_open boolean
) RETURNS void LANGUAGE sql AS $$
    UPDATE {s}.meta SET cluster = _cluster, epoch_floor = greatest(epoch_floor, last_epoch);
    UPDATE {s}.partition SET is_importing = false, log_id = _log_id, secret = _secret,
        loss_epoch = _loss_epoch, loss_position = _loss_position WHERE id = _kind;
    INSERT INTO {s}.held SELECT kind, name FROM {s}.stream
        WHERE holds_open AND kind = _kind AND is_open ON CONFLICT DO NOTHING;
    SELECT {s}.share_logs() WHERE _kind IN (1, 3);
$$;
