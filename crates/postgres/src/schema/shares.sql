-- Format 2: shares and their blocks. Share n has the partitions 100 + n for its heartbeat, 200 + n
-- and 300 + n for transactions and keys, and 400 + n for taking and giving. Those below 100 are the
-- owner's. Locks are taken in this order: partition 0, other partitions, the row of `map`.

-- Every epoch of a share. Rows stay, as those of `epoch` do. They change only when blocks move.
CREATE TABLE {s}.share (
    epoch bigint PRIMARY KEY,
    id bigint NOT NULL,
    number smallint NOT NULL CHECK (number BETWEEN 1 AND 64),
    node bytea NOT NULL,
    address bytea NOT NULL,
    version bytea NOT NULL,
    lease_ms bigint NOT NULL,
    -- The last heartbeat of its number before this epoch, and at its end.
    after_beat bigint NOT NULL,
    last_beat bigint,
    -- Block 0 is the leftmost bit.
    blocks bit(256) NOT NULL DEFAULT 0::bit(256),
    is_leaving boolean NOT NULL DEFAULT false,
    has_ended boolean NOT NULL DEFAULT false,
    began_at timestamptz NOT NULL DEFAULT now()
);
CREATE UNIQUE INDEX share_living ON {s}.share (number) WHERE NOT has_ended;

-- One row. Whoever changes `share`, or begins an epoch, holds its lock.
CREATE TABLE {s}.map (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    version bigint NOT NULL DEFAULT 1,
    -- Of shares and owners.
    last_epoch bigint NOT NULL,
    -- While this epoch of a command owns the store, no share joins.
    barred_by bigint
);
INSERT INTO {s}.map (last_epoch) SELECT coalesce(
    greatest((SELECT max(number) FROM {s}.epoch), (SELECT max(epoch) FROM {s}.partition)), 0
);

-- By the clock, so that a version that was visible and then lost is not used again.
CREATE FUNCTION {s}.change_map() RETURNS void LANGUAGE sql AS $$
    UPDATE {s}.map
        SET version = greatest(version + 1, extract(epoch FROM clock_timestamp()) * 1000000)
$$;

CREATE FUNCTION {s}.next_epoch() RETURNS bigint LANGUAGE sql AS $$
    SELECT {s}.change_map();
    UPDATE {s}.map SET last_epoch = greatest(last_epoch, (SELECT epoch_floor FROM {s}.meta)) + 1
        RETURNING last_epoch;
$$;

CREATE FUNCTION {s}.last_batch(_partition integer) RETURNS bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN (SELECT max(number) FROM {s}.batch WHERE partition = _partition);
END $$;

-- The highest time of a record in any log.
CREATE FUNCTION {s}.last_stamp() RETURNS bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN (
        SELECT coalesce(max(b.stamp), 0) FROM {s}.partition p, LATERAL (
            SELECT stamp FROM {s}.batch WHERE partition = p.id ORDER BY number DESC LIMIT 1
        ) AS b WHERE p.id BETWEEN 1 AND 399
    );
END $$;

-- What a node adds to each `watch`: the last heartbeats of the shares with these numbers.
CREATE FUNCTION {s}.watch_shares(
    numbers smallint[], OUT map_version bigint, OUT now_us bigint, OUT beats bigint[]
) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    SELECT m.version, extract(epoch FROM clock_timestamp()) * 1000000, ARRAY(
        SELECT (SELECT max(b.number) FROM {s}.batch b WHERE b.partition = 100 + n.number)
        FROM unnest(numbers) AS n (number)
    ) INTO map_version, now_us, beats FROM {s}.map m WHERE m.one;
END $$;

-- As `confirm_owner`, for any partition.
CREATE FUNCTION {s}.confirm_epoch(
    accept_unreplicated boolean, _partition smallint, _epoch bigint, _epoch_id bigint
) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    stored record;
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    SELECT epoch, epoch_id INTO stored FROM {s}.partition WHERE id = _partition FOR SHARE;
    IF (stored.epoch, stored.epoch_id) IS DISTINCT FROM (_epoch, _epoch_id) THEN
        PERFORM {s}.refuse_epoch(_epoch, stored.epoch);
    END IF;
END $$;

-- Begins a share without blocks, under the lowest free number. Returns it, or the one of an
-- `earlier` attempt, or no row.
CREATE FUNCTION {s}.join_share(
    accept_unreplicated boolean, _store bigint, _node bytea, _address bytea, _version bytea,
    _lease_ms bigint, _id bigint, earlier bigint[]
) RETURNS SETOF {s}.share LANGUAGE plpgsql AS $$
DECLARE
    _number smallint;
    _epoch bigint;
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    -- The caller ends a paused append, and comes again.
    PERFORM set_config('lock_timeout', '500ms', true);
    -- So that the state stays as it is.
    PERFORM FROM {s}.partition WHERE id = 0 FOR SHARE;
    PERFORM FROM {s}.map FOR UPDATE;
    IF NOT EXISTS (SELECT FROM {s}.meta WHERE format = 2 AND id = _store AND state = 'live')
        OR EXISTS (
            SELECT FROM {s}.map, (SELECT * FROM {s}.epoch ORDER BY number DESC LIMIT 1) AS e
            WHERE e.number = barred_by AND NOT e.is_released
        )
    THEN
        RETURN;
    END IF;
    -- The row may not be replicated. Only a transaction that writes waits for the standby.
    RETURN QUERY UPDATE {s}.share SET id = id
        WHERE NOT has_ended AND id = ANY (earlier) RETURNING *;
    IF FOUND THEN
        RETURN;
    END IF;
    SELECT min(n) INTO _number FROM generate_series(1, 64) AS n
        WHERE NOT EXISTS (SELECT FROM {s}.share WHERE number = n AND NOT has_ended);
    IF _number IS NULL THEN
        RETURN;
    END IF;
    _epoch := {s}.next_epoch();
    INSERT INTO {s}.partition (id, kind, number, owner, epoch, epoch_id, log_id, secret)
        SELECT 100 * place + _number, kind, _number, _node, _epoch, _id, 0, ''
        FROM unnest(ARRAY['lease', 'transactions', 'keys', 'blocks'])
            WITH ORDINALITY AS kinds (kind, place)
        ON CONFLICT (id) DO UPDATE SET owner = _node, epoch = _epoch, epoch_id = _id;
    INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms)
        SELECT p.id, 0, {s}.random_id(), 0, 0, 0 FROM {s}.partition p
        WHERE p.number = _number AND {s}.last_batch(p.id) IS NULL;
    RETURN QUERY INSERT INTO {s}.share
            (epoch, id, number, node, address, version, lease_ms, after_beat)
        VALUES (_epoch, _id, _number, _node, _address, _version, _lease_ms,
            {s}.last_batch(100 + _number))
        RETURNING *;
END $$;

-- Ends a share's epoch, which frees its blocks, unless it has a heartbeat after `seen_beat`.
CREATE FUNCTION {s}.end_share(
    accept_unreplicated boolean, _epoch bigint, _id bigint, seen_beat bigint
) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    _number smallint;
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    PERFORM set_config('lock_timeout', '500ms', true);
    -- Every append of the share has then committed, or will fail its fence.
    PERFORM FROM {s}.partition WHERE epoch = _epoch AND epoch_id = _id ORDER BY id FOR UPDATE;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    SELECT number INTO STRICT _number FROM {s}.share WHERE epoch = _epoch;
    IF seen_beat <> {s}.last_batch(100 + _number) THEN
        RETURN false;
    END IF;
    UPDATE {s}.partition SET epoch_id = {s}.random_id(), owner = NULL WHERE number = _number;
    PERFORM {s}.change_map();
    UPDATE {s}.share SET has_ended = true, blocks = 0::bit(256),
        last_beat = {s}.last_batch(100 + _number) WHERE epoch = _epoch;
    RETURN true;
END $$;

-- The content of a share's batch: it takes what is free of `wanted`, and frees `given`.
CREATE FUNCTION {s}.move_blocks(_epoch bigint, wanted text, given text, leaves boolean)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM {s}.change_map();
    UPDATE {s}.share SET is_leaving = is_leaving OR leaves, blocks = (blocks & ~given::bit(256))
            | (wanted::bit(256) & ~(SELECT bit_or(blocks) FROM {s}.share WHERE NOT has_ended))
        WHERE epoch = _epoch;
END $$;

-- Keeps shares out while a command owns the store. False if one is there.
CREATE FUNCTION {s}.bar_shares(_epoch bigint) RETURNS boolean LANGUAGE sql AS $$
    UPDATE {s}.map SET barred_by = _epoch;
    SELECT NOT EXISTS (SELECT FROM {s}.share WHERE NOT has_ended);
$$;

-- As in format 1, but it leaves the partitions of shares alone, and counts epochs with them.
CREATE OR REPLACE FUNCTION {s}.take_over(
    accept_unreplicated boolean, _format integer, _store bigint, seen_id bigint, seen_beat bigint,
    _node bytea, _address bytea, _version bytea, _lease_ms bigint, _id bigint, earlier bigint[]
) RETURNS SETOF {s}.epoch LANGUAGE plpgsql AS $$
DECLARE
    last record;
    _epoch bigint;
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    PERFORM set_config('lock_timeout', '500ms', true);
    PERFORM FROM {s}.partition WHERE id = 0 FOR UPDATE;
    PERFORM FROM {s}.meta WHERE format = _format AND id = _store AND state = 'live';
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT number, id INTO last FROM {s}.epoch ORDER BY number DESC LIMIT 1;
    IF last.id = ANY (earlier) THEN
        RETURN QUERY UPDATE {s}.epoch SET id = id WHERE number = last.number RETURNING *;
        RETURN;
    END IF;
    IF last.id IS DISTINCT FROM seen_id OR seen_beat <> {s}.last_beat() THEN
        RETURN;
    END IF;
    PERFORM FROM {s}.partition WHERE id < 100 ORDER BY id FOR UPDATE;
    _epoch := {s}.next_epoch();
    UPDATE {s}.partition SET epoch = _epoch, epoch_id = _id, owner = _node WHERE id < 100;
    RETURN QUERY INSERT INTO {s}.epoch (number, id, node, address, version, lease_ms, after_beat)
        VALUES (_epoch, _id, _node, _address, _version, _lease_ms, {s}.last_beat()) RETURNING *;
END $$;

-- The next three answer for the epochs of owners and of shares.
CREATE FUNCTION {s}.has_epoch(_epoch bigint, _id bigint) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT EXISTS (SELECT FROM {s}.epoch WHERE number = _epoch AND id = _id)
        OR EXISTS (SELECT FROM {s}.share WHERE epoch = _epoch AND id = _id)
$$;

CREATE OR REPLACE FUNCTION {s}.last_beat_of(_epoch bigint) RETURNS bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN coalesce(
        (SELECT coalesce(s.last_beat, {s}.last_batch(100 + s.number))
            FROM {s}.share s WHERE s.epoch = _epoch),
        (SELECT after_beat FROM {s}.epoch WHERE number > _epoch ORDER BY number LIMIT 1),
        {s}.last_beat()
    );
END $$;

CREATE OR REPLACE FUNCTION {s}.lacks(_store bigint, _epoch bigint, _epoch_id bigint, _beat bigint)
RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM {s}.meta WHERE one AND id = _store AND state = 'live' AND epoch_floor < _epoch
    ) AND (NOT {s}.has_epoch(_epoch, _epoch_id) OR _beat > {s}.last_beat_of(_epoch));
END $$;

ALTER FUNCTION {s}.begin_restore(boolean, bigint) RENAME TO begin_restore_of_owner;
CREATE FUNCTION {s}.begin_restore(accept_unreplicated boolean, _id bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM {s}.begin_restore_of_owner(accept_unreplicated, _id);
    -- Shares run without an owner, too. The error takes the above back.
    IF EXISTS (SELECT FROM {s}.share) THEN
        RAISE 'it is not empty' USING ERRCODE = 'HF005';
    END IF;
END $$;

ALTER FUNCTION {s}.accept_loss() RENAME TO accept_loss_of_owner;
CREATE FUNCTION {s}.accept_loss() RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM {s}.accept_loss_of_owner();
    UPDATE {s}.partition SET epoch_id = {s}.random_id(), owner = NULL WHERE id >= 100;
    PERFORM {s}.change_map();
    UPDATE {s}.share SET has_ended = true, blocks = 0::bit(256),
        last_beat = {s}.last_batch(100 + number) WHERE NOT has_ended;
    PERFORM {s}.skip_shared_logs((extract(epoch FROM clock_timestamp()) * 1000000)::bigint);
END $$;
