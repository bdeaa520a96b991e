-- Nodes and their epochs. Whoever changes the owner or the state locks partition 0 first.

-- Every take-over. Rows stay, because a resource may name any of them.
CREATE TABLE {s}.epoch (
    number bigint PRIMARY KEY,
    id bigint NOT NULL,
    -- The owner. A command that serves no requests has an empty address.
    node bytea NOT NULL,
    address bytea NOT NULL DEFAULT '',
    version bytea NOT NULL DEFAULT '',
    -- How long the owner expects standbys to wait.
    lease_ms bigint NOT NULL DEFAULT 0,
    -- The last heartbeat before this epoch.
    after_beat bigint NOT NULL DEFAULT 0,
    began_at timestamptz NOT NULL DEFAULT now(),
    is_released boolean NOT NULL DEFAULT false
);

-- For operators and upgrades. No take-over depends on it.
CREATE TABLE {s}.node (
    name bytea PRIMARY KEY,
    address bytea NOT NULL,
    version bytea NOT NULL,
    -- The newest format that it reads.
    format_max integer NOT NULL,
    seen_at timestamptz NOT NULL DEFAULT now()
) WITH (
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 500, vacuum_truncate = false
);

-- Notes that a node lives, and removes those that are long gone.
CREATE FUNCTION {s}.announce(_name bytea, _address bytea, _version bytea, _format_max integer)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- The next call repairs a loss, so this one waits for neither a disk nor a standby.
    PERFORM set_config('synchronous_commit', 'off', true), set_config('lock_timeout', '1s', true);
    INSERT INTO {s}.node VALUES (_name, _address, _version, _format_max) ON CONFLICT (name)
        DO UPDATE SET address = _address, version = _version, format_max = _format_max,
            seen_at = now();
    DELETE FROM {s}.node WHERE seen_at < now() - interval '10 minutes';
END $$;

CREATE FUNCTION {s}.last_beat() RETURNS bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET jit = off AS $$
BEGIN
    RETURN (SELECT max(number) FROM {s}.batch WHERE partition = 0);
END $$;

-- Heartbeats are numbered across epochs.
CREATE FUNCTION {s}.last_beat_of(_epoch bigint) RETURNS bigint LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN coalesce(
        (SELECT after_beat FROM {s}.epoch WHERE number > _epoch ORDER BY number LIMIT 1),
        {s}.last_beat()
    );
END $$;

-- Whether an acknowledged epoch or heartbeat is missing, and no operator has accepted that.
CREATE FUNCTION {s}.lacks(_store bigint, _epoch bigint, _epoch_id bigint, _beat bigint)
RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    RETURN EXISTS (
        SELECT FROM {s}.meta WHERE one AND id = _store AND state = 'live' AND epoch_floor < _epoch
    ) AND (
        NOT EXISTS (SELECT FROM {s}.epoch WHERE number = _epoch AND id = _epoch_id)
        OR _beat > {s}.last_beat_of(_epoch)
    );
END $$;

-- Marks the store if it `lacks` something, and deposes a node that has taken over without knowing.
CREATE FUNCTION {s}.stop_at_loss(
    accept_unreplicated boolean, what text, _store bigint, _epoch bigint, _epoch_id bigint,
    _beat bigint
) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    PERFORM FROM {s}.partition WHERE id = 0 FOR UPDATE;
    IF NOT {s}.lacks(_store, _epoch, _epoch_id, _beat) THEN
        RETURN false;
    END IF;
    PERFORM {s}.mark_lost(what);
    RETURN true;
END $$;

-- Whether the disk has no room for a heartbeat. It tries such a row, and takes it back. A take-over
-- may still fit, so without this the nodes would depose each other until there is room.
CREATE FUNCTION {s}.is_full() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF current_setting('transaction_read_only')::boolean THEN
        RETURN false;
    END IF;
    PERFORM set_config('synchronous_commit', 'off', true);
    BEGIN
        INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms)
            VALUES (0, -pg_backend_pid(), 0, 0, 0, 0);
        RAISE EXCEPTION 'it fits';
    EXCEPTION
        WHEN raise_exception THEN RETURN false;
        WHEN disk_full THEN RETURN true;
    END;
END $$;

-- Whether even a living owner could not get a heartbeat acknowledged now.
CREATE FUNCTION {s}.is_stalled(accept_unreplicated boolean) RETURNS boolean LANGUAGE sql AS $$
    SELECT current_setting('transaction_read_only')::boolean
        OR NOT accept_unreplicated AND current_setting('synchronous_standby_names') = ''
        OR {s}.is_full()
        OR EXISTS (
            SELECT FROM pg_stat_activity a
            WHERE a.datname = current_database() AND a.wait_event ~* '^(SyncRep|WAL)'
                AND a.query_start < clock_timestamp() - interval '500 ms'
                AND a.pid IN (
                    SELECT pid FROM pg_locks
                    WHERE relation = (SELECT tableoid FROM {s}.partition LIMIT 1)
                )
        )
$$;

-- A standby's poll, in one snapshot. The arguments are those of `lacks`.
CREATE FUNCTION {s}.watch(
    _store bigint, _epoch bigint, _epoch_id bigint, _beat bigint,
    OUT format integer, OUT store bigint, OUT state text, OUT detail bytea, OUT beat bigint,
    OUT server float8, OUT number bigint, OUT id bigint, OUT node bytea, OUT address bytea,
    OUT version bytea, OUT lease_ms bigint, OUT after_beat bigint, OUT is_released boolean
) LANGUAGE plpgsql STABLE SET enable_seqscan = off SET jit = off AS $$
BEGIN
    -- One query and no call, because this is most of what an idle cluster costs.
    SELECT m.format, m.id, m.state, m.detail, e.number, e.id, e.node, e.address, e.version,
            e.lease_ms, e.after_beat, e.is_released,
            (SELECT max(b.number) FROM {s}.batch b WHERE b.partition = 0),
            date_part('epoch', pg_postmaster_start_time())
        INTO format, store, state, detail, number, id, node, address, version,
            lease_ms, after_beat, is_released, beat, server
        FROM {s}.meta m
        LEFT JOIN (SELECT * FROM {s}.epoch l ORDER BY l.number DESC LIMIT 1) e ON true
        WHERE m.one;
    IF id = _epoch_id AND beat >= _beat THEN
        RETURN;
    END IF;
    IF {s}.lacks(_store, _epoch, _epoch_id, _beat) THEN
        RAISE 'epoch % or its heartbeat % is missing', _epoch, _beat USING ERRCODE = 'HF002';
    END IF;
END $$;

-- Begins the epoch `_id`, if all is as it was seen; without `seen_beat`, the owner may have gone on.
-- Returns that epoch, or the one of an `earlier` attempt, or no row.
CREATE FUNCTION {s}.take_over(
    accept_unreplicated boolean, _format integer, _store bigint, seen_id bigint, seen_beat bigint,
    _node bytea, _address bytea, _version bytea, _lease_ms bigint, _id bigint, earlier bigint[]
) RETURNS SETOF {s}.epoch LANGUAGE plpgsql AS $$
DECLARE
    last record;
    lowest bigint;
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    -- The caller ends a paused append, and comes again.
    PERFORM set_config('lock_timeout', '500ms', true);
    PERFORM FROM {s}.partition WHERE id = 0 FOR UPDATE;
    SELECT epoch_floor INTO lowest FROM {s}.meta
        WHERE format = _format AND id = _store AND state = 'live';
    IF NOT FOUND THEN
        RETURN;
    END IF;
    SELECT number, id INTO last FROM {s}.epoch ORDER BY number DESC LIMIT 1;
    IF last.id = ANY (earlier) THEN
        -- The row may not be replicated. Only a transaction that writes waits for the standby.
        RETURN QUERY UPDATE {s}.epoch SET id = id WHERE number = last.number RETURNING *;
        RETURN;
    END IF;
    IF last.id IS DISTINCT FROM seen_id OR seen_beat <> {s}.last_beat() THEN
        RETURN;
    END IF;
    lowest := greatest(lowest, last.number) + 1;
    UPDATE {s}.partition SET epoch = lowest, epoch_id = _id, owner = _node;
    RETURN QUERY INSERT INTO {s}.epoch (number, id, node, address, version, lease_ms, after_beat)
        VALUES (lowest, _id, _node, _address, _version, _lease_ms, {s}.last_beat()) RETURNING *;
END $$;

-- Succeeds only for the owner. The lock is a write, so a former primary cannot acknowledge it.
CREATE FUNCTION {s}.confirm_owner(accept_unreplicated boolean, _epoch bigint, _epoch_id bigint)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    stored record;
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    SELECT epoch, epoch_id INTO stored FROM {s}.partition WHERE id = 0 FOR SHARE;
    IF (stored.epoch, stored.epoch_id) IS DISTINCT FROM (_epoch, _epoch_id) THEN
        PERFORM {s}.refuse_epoch(_epoch, stored.epoch);
    END IF;
END $$;

-- Lets a successor begin at once. If this write is lost, the successor only waits.
CREATE FUNCTION {s}.release_epoch(_epoch bigint, _epoch_id bigint) RETURNS void LANGUAGE sql AS $$
    SELECT set_config('synchronous_commit', 'off', true);
    UPDATE {s}.epoch SET is_released = true WHERE number = _epoch AND id = _epoch_id;
$$;

CREATE FUNCTION {s}.mark_moved(_detail bytea) RETURNS void LANGUAGE sql AS $$
    UPDATE {s}.meta SET state = 'moved', detail = _detail
$$;

-- For an operator.
CREATE FUNCTION {s}.undo_move() RETURNS void LANGUAGE sql AS $$
    UPDATE {s}.meta SET state = 'live', detail = NULL WHERE state = 'moved'
$$;

-- Gives a store that no node has owned to a restore, which has epoch 0 and no row in `epoch`. The
-- caller empties the other tables in the same transaction. HF005: the store has content.
CREATE FUNCTION {s}.begin_restore(accept_unreplicated boolean, _id bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    PERFORM FROM {s}.partition ORDER BY id FOR UPDATE;
    -- The new id stops nodes that have connected before: they know another cluster's name.
    UPDATE {s}.meta SET state = 'importing', id = {s}.random_id(), epoch_floor = 0
        WHERE (state = 'importing' OR state = 'live' AND detail IS NULL)
            AND NOT EXISTS (SELECT FROM {s}.epoch);
    IF NOT FOUND THEN
        RAISE 'it is not empty' USING ERRCODE = 'HF005';
    END IF;
    DELETE FROM {s}.batch WHERE partition <> 0;
    DELETE FROM {s}.partition WHERE id <> 0;
    PERFORM {s}.add_partitions();
    UPDATE {s}.partition SET epoch = 0, epoch_id = _id;
END $$;

CREATE FUNCTION {s}.finish_restore(_backup bytea) RETURNS void LANGUAGE sql AS $$
    UPDATE {s}.meta SET state = 'live', detail = _backup
$$;
