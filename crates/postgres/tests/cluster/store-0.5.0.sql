-- What `handfast store schema` of 0.5.0 prints, with {s} for the schema. Every later release must
-- migrate such a store, so never change this file.
-- The store of a Handfast cluster, format 1.
-- Text from users is bytea: it may hold NUL, and must not depend on an encoding or a collation.
-- Unsigned ids are stored as the bigint with the same bits.

DO $$ BEGIN
    CREATE SCHEMA IF NOT EXISTS {s};
EXCEPTION WHEN insufficient_privilege THEN
    -- That right is asked for even if the schema is there. If it is not, this fails again.
    BEGIN
        CREATE TABLE {s}.meta ();
        DROP TABLE {s}.meta;
    EXCEPTION WHEN invalid_schema_name THEN
        CREATE SCHEMA {s};
    END;
END $$;

-- One row. The first node fills it.
CREATE TABLE {s}.meta (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    format integer NOT NULL,
    cluster text,
    id bigint,
    secret bytea,
    state text NOT NULL DEFAULT 'live' CHECK (state IN ('live', 'importing', 'moved', 'lost')),
    detail bytea,
    -- The next epoch is above this, too. An import and an accepted loss raise it.
    epoch_floor bigint NOT NULL DEFAULT 0
);
INSERT INTO {s}.meta (format) VALUES (1);

-- An append only locks its row. Updates would pile up while a prepared transaction exists.
CREATE TABLE {s}.partition (
    id smallint PRIMARY KEY,
    kind text NOT NULL,
    -- Its number within the kind, and its slots, both ends included.
    number integer NOT NULL DEFAULT 0,
    first_slot integer NOT NULL DEFAULT 0,
    last_slot integer NOT NULL DEFAULT 65535,
    owner bytea,
    epoch bigint NOT NULL DEFAULT 0,
    epoch_id bigint NOT NULL DEFAULT 0,
    -- Of a log: its identity, and its last accepted loss.
    log_id bigint NOT NULL,
    secret bytea NOT NULL,
    loss_epoch bigint,
    loss_position bigint,
    is_importing boolean NOT NULL DEFAULT false
);

-- The last appends of each partition.
CREATE TABLE {s}.batch (
    number bigint NOT NULL,
    id bigint NOT NULL,
    position bigint NOT NULL,
    stamp bigint NOT NULL,
    open_ms bigint NOT NULL,
    partition smallint NOT NULL,
    PRIMARY KEY (partition, number)
) WITH (
    autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000,
    -- Truncating locks the table, and the pages are needed again at once.
    vacuum_truncate = false
);

-- Ordered deliveries, numbered by one counter. Empty while transactions have one partition.
CREATE TABLE {s}.lane (
    number bigint GENERATED ALWAYS AS IDENTITY,
    key bytea NOT NULL,
    stream bytea NOT NULL,
    PRIMARY KEY (key, number)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);

-- The fences. Their errors: HF001 another epoch, HF002 something acknowledged is missing,
-- HF003 no synchronous standby, HF004 another isolation level, HF006 a batch of another writer.

-- Every write calls this first. The settings last until its transaction ends.
CREATE FUNCTION {s}.durable(accept_unreplicated boolean) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    unused text;
BEGIN
    IF NOT accept_unreplicated AND current_setting('synchronous_standby_names') = '' THEN
        RAISE 'it can lose acknowledged commits, because `synchronous_standby_names` is empty'
            USING ERRCODE = 'HF003';
    END IF;
    -- The fences must see what was committed while they waited for a lock.
    IF current_setting('transaction_isolation') <> 'read committed' THEN
        RAISE 'its transactions are %', current_setting('transaction_isolation')
            USING ERRCODE = 'HF004';
    END IF;
    IF current_setting('synchronous_commit') NOT IN ('on', 'remote_apply') THEN
        unused := set_config('synchronous_commit', 'on', true);
    END IF;
    -- Only a warning tells that the wait for the standby was cancelled.
    unused := set_config('client_min_messages', 'warning', true);
    -- Otherwise every repetition of a write that waits for the standby would keep a connection.
    unused := set_config('lock_timeout', '2s', true);
END $$;

-- Raises the error for a partition that is not in the caller's epoch.
CREATE FUNCTION {s}.refuse_epoch(ours bigint, stored bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF stored >= ours THEN
        RAISE 'epoch % has begun', stored USING ERRCODE = 'HF001';
    END IF;
    RAISE 'epoch % is missing', ours USING ERRCODE = 'HF002';
END $$;

-- Begins an append. Returns whether the batch is new, so that its content must be written.
CREATE FUNCTION {s}.add_batch(
    accept_unreplicated boolean, _partition smallint, _epoch bigint, _epoch_id bigint,
    _number bigint, _id bigint, previous_id bigint, _position bigint, _stamp bigint, _open_ms bigint
) RETURNS boolean LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    stored record;
    stored_id bigint;
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    SELECT epoch, epoch_id INTO stored FROM {s}.partition WHERE id = _partition FOR SHARE;
    IF (stored.epoch, stored.epoch_id) IS DISTINCT FROM (_epoch, _epoch_id) THEN
        PERFORM {s}.refuse_epoch(_epoch, stored.epoch);
    END IF;
    INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms)
        VALUES (_partition, _number, _id, _position, _stamp, _open_ms) ON CONFLICT DO NOTHING;
    IF NOT FOUND THEN
        -- The row may not be replicated. Only a transaction that writes waits for the standby.
        UPDATE {s}.batch SET id = id WHERE partition = _partition AND number = _number AND id = _id;
        IF NOT FOUND THEN
            RAISE 'batch % of partition % is another one', _number, _partition
                USING ERRCODE = 'HF006';
        END IF;
        RETURN false;
    END IF;
    -- After the insert: a late copy of a batch that was removed finds its predecessor removed, too.
    SELECT id INTO stored_id FROM {s}.batch WHERE partition = _partition AND number = _number - 1;
    IF NOT FOUND THEN
        RAISE 'batch % of partition % is missing', _number - 1, _partition USING ERRCODE = 'HF002';
    ELSIF stored_id <> previous_id THEN
        RAISE 'batch % of partition % is another one', _number - 1, _partition
            USING ERRCODE = 'HF006';
    END IF;
    IF _number % 64 = 0 THEN
        -- The lower bound keeps it from visiting rows that no vacuum could remove yet.
        DELETE FROM {s}.batch
            WHERE partition = _partition AND number BETWEEN _number - 129 AND _number - 2;
    END IF;
    RETURN true;
END $$;

-- The fence of a read: true, or an error. Within an epoch, a later batch proves the earlier ones.
CREATE FUNCTION {s}.is_current(_partition smallint, _epoch bigint, _epoch_id bigint, _number bigint)
RETURNS boolean LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    stored record;
BEGIN
    SELECT epoch, epoch_id,
        (SELECT max(b.number) FROM {s}.batch b WHERE b.partition = _partition) AS last
        INTO stored FROM {s}.partition WHERE id = _partition;
    IF (stored.epoch, stored.epoch_id) IS DISTINCT FROM (_epoch, _epoch_id) THEN
        PERFORM {s}.refuse_epoch(_epoch, stored.epoch);
    END IF;
    IF stored.last IS NULL OR stored.last < _number THEN
        RAISE 'batch % of partition % is missing', _number, _partition USING ERRCODE = 'HF002';
    END IF;
    RETURN true;
END $$;

-- The content of a heartbeat: it fails unless each partition has this batch, or a later one.
CREATE FUNCTION {s}.require_batches(partitions smallint[], numbers bigint[]) RETURNS void
LANGUAGE plpgsql
SET enable_seqscan = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
BEGIN
    FOR place IN 1 .. cardinality(partitions) LOOP
        PERFORM FROM {s}.batch WHERE partition = partitions[place] AND number >= numbers[place]
            LIMIT 1;
        IF NOT FOUND THEN
            RAISE 'batch % of partition % is missing', numbers[place], partitions[place]
                USING ERRCODE = 'HF002';
        END IF;
    END LOOP;
END $$;

-- Ends this role's appends that have waited so long for their clients. Such an append has not
-- committed, and keeps its locks whatever `statement_timeout` is. Returns how many there were.
CREATE FUNCTION {s}.end_stuck(after_ms integer) RETURNS bigint LANGUAGE plpgsql
SET client_min_messages = error AS $$
DECLARE
    locked oid := (SELECT tableoid FROM {s}.partition LIMIT 1);
BEGIN
    RETURN (
        SELECT count(pg_terminate_backend(a.pid)) FROM pg_stat_activity a
        WHERE a.usename = session_user AND a.datname = current_database()
            AND a.wait_event = 'ClientRead'
            AND a.xact_start < clock_timestamp() - after_ms * interval '1 ms'
            AND a.pid IN (
                SELECT l.pid FROM pg_locks l
                WHERE l.relation = locked AND l.mode IN ('RowShareLock', 'RowExclusiveLock')
            )
    );
END $$;

CREATE FUNCTION {s}.random_bytes() RETURNS bytea LANGUAGE sql AS $$
    SELECT sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid())
        || uuid_send(gen_random_uuid()))
$$;

CREATE FUNCTION {s}.random_id() RETURNS bigint LANGUAGE sql AS $$
    SELECT ('x' || encode(substr({s}.random_bytes(), 1, 8), 'hex'))::bit(64)::bigint
$$;

-- Adds the partitions that are missing, each with its batch 0.
CREATE FUNCTION {s}.add_partitions() RETURNS void LANGUAGE sql AS $$
    INSERT INTO {s}.partition (id, kind, log_id, secret)
        SELECT place - 1, kind, {s}.random_id(), {s}.random_bytes() FROM unnest(ARRAY[
            'lease', 'transactions', 'locks', 'keys', 'groups', 'events', 'schemas', 'retention',
            'subjects', 'sagas', 'snapshots', 'state'
        ]) WITH ORDINALITY AS kinds (kind, place)
        ON CONFLICT DO NOTHING;
    INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms)
        SELECT p.id, 0, {s}.random_id(), 0, 0, 0 FROM {s}.partition p
        WHERE NOT EXISTS (SELECT FROM {s}.batch b WHERE b.partition = p.id);
$$;

-- Gives a new store its identity. Copies of an empty schema thus share no secret.
CREATE FUNCTION {s}.initialize(accept_unreplicated boolean, _cluster text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    UPDATE {s}.meta SET cluster = _cluster, id = {s}.random_id(), secret = {s}.random_bytes()
        WHERE cluster IS NULL;
    IF FOUND THEN
        PERFORM {s}.add_partitions();
    END IF;
END $$;

-- An owner has missed what was acknowledged to it. No node may take over until an operator acts.
CREATE FUNCTION {s}.mark_lost(what text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM {s}.end_stuck(1000);
    -- The locks are also a write, so the commit waits for the standby even if the mark is there.
    PERFORM FROM {s}.partition ORDER BY id FOR UPDATE;
    UPDATE {s}.meta SET state = 'lost', detail = convert_to(what, 'UTF8') WHERE state = 'live';
    IF FOUND THEN
        -- Deposes a node that has taken over since the loss.
        UPDATE {s}.partition SET epoch_id = {s}.random_id();
    END IF;
END $$;

-- Returns what the server lacks of an owner's epoch and last batches, and then marks the store. A
-- former primary lacks them, too, but cannot get this write acknowledged.
CREATE FUNCTION {s}.confirm_loss(
    accept_unreplicated boolean, _epoch bigint, _epoch_id bigint,
    partitions smallint[], numbers bigint[]
) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    what text;
BEGIN
    PERFORM {s}.durable(accept_unreplicated);
    BEGIN
        PERFORM {s}.is_current(b.partition, _epoch, _epoch_id, b.number)
            FROM unnest(partitions, numbers) AS b (partition, number);
        RETURN NULL;
    EXCEPTION WHEN SQLSTATE 'HF002' THEN
        what := SQLERRM;
    END;
    PERFORM {s}.mark_lost(what);
    RETURN what;
END $$;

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

-- The logs. `kind` is 1 for transactions, 2 for locks, 3 for keys, 4 for groups and 12 for the runs
-- of flows. No key has the partition in it, so splitting one moves no row.
--
-- Functions keep their plans, which may be made while the tables are empty. So each query can use
-- only one index, and the functions turn the other ways off.

CREATE TABLE {s}.stream (
    id bigint GENERATED BY DEFAULT AS IDENTITY,
    -- From the last snapshot, or from the first record.
    first_position bigint NOT NULL,
    first_version bigint NOT NULL,
    last_position bigint NOT NULL,
    last_version bigint NOT NULL,
    changed_at_ms bigint NOT NULL,
    -- The low 16 bits of the CRC-32 of the name.
    slot integer NOT NULL,
    kind smallint NOT NULL,
    is_open boolean NOT NULL,
    is_kept boolean NOT NULL,
    name bytea NOT NULL,
    state bytea NOT NULL,
    label bytea NOT NULL,
    mark bytea,
    PRIMARY KEY (kind, name)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 100000);

-- A row is in exactly one of these three.
CREATE INDEX stream_open ON {s}.stream (kind, last_position) WHERE is_open;
CREATE INDEX stream_kept ON {s}.stream (kind, last_position) WHERE NOT is_open AND is_kept;
CREATE INDEX stream_closed ON {s}.stream (kind, last_position) WHERE NOT is_open AND NOT is_kept;
CREATE INDEX stream_mark ON {s}.stream (mark) WHERE mark IS NOT NULL;

-- By the stream's id, so that new records go to the end of the index. The body is one record, or a
-- pack of several; the version and the position are those of its last record.
CREATE TABLE {s}.record (
    stream bigint NOT NULL,
    version bigint NOT NULL,
    position bigint NOT NULL,
    at_ms bigint NOT NULL,
    body bytea NOT NULL,
    PRIMARY KEY (stream, version)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 100000);

-- Which position a partition had reached when it had been open for so long.
CREATE TABLE {s}.age (
    partition smallint NOT NULL,
    open_ms bigint NOT NULL,
    position bigint NOT NULL,
    PRIMARY KEY (partition, open_ms)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);

-- Streams that were open at an accepted loss, until an operator releases them.
CREATE TABLE {s}.held (
    kind smallint NOT NULL,
    name bytea NOT NULL,
    PRIMARY KEY (kind, name)
);

-- The content of a batch. The first arrays have an element for each change, in the order of their
-- positions. The last three have one for each row of records: its change, from 1, and how many
-- records of that change follow it. Of a change with a snapshot, only the snapshot is sent.
CREATE FUNCTION {s}.add_records(
    _kind smallint, _at_ms bigint, snapshots bytea[],
    names bytea[], slots integer[], states bytea[], labels bytea[], marks bytea[],
    opens boolean[], keeps boolean[], cuts boolean[], counts bigint[], lasts bigint[],
    changes integer[], followers bigint[], bodies bytea[]
) RETURNS void LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off
SET enable_mergejoin = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    ids bigint[];
    versions bigint[];
    _name bytea;
    cut record;
BEGIN
    FOREACH _name IN ARRAY snapshots LOOP
        SELECT id, first_version INTO cut FROM {s}.stream WHERE kind = _kind AND name = _name;
        DELETE FROM {s}.record WHERE stream = cut.id AND version >= cut.first_version;
    END LOOP;
    WITH written AS (
        INSERT INTO {s}.stream AS was (
            kind, name, slot, state, label, mark, is_open, is_kept, changed_at_ms,
            last_position, last_version, first_position, first_version
        )
        SELECT _kind, c.name, c.slot, c.state, c.label, c.mark, c.is_open, c.is_kept, _at_ms,
            c.last, c.count,
            CASE WHEN c.is_cut THEN c.last ELSE c.last - c.count + 1 END,
            CASE WHEN c.is_cut THEN c.count ELSE 1 END
        FROM unnest(names, slots, states, labels, marks, opens, keeps, cuts, counts, lasts)
            AS c (name, slot, state, label, mark, is_open, is_kept, is_cut, count, last)
        ON CONFLICT (kind, name) DO UPDATE SET
            state = excluded.state, label = excluded.label, is_open = excluded.is_open,
            is_kept = excluded.is_kept, changed_at_ms = excluded.changed_at_ms,
            last_position = excluded.last_position,
            last_version = was.last_version + excluded.last_version,
            first_position = CASE WHEN was.name IN (SELECT unnest(snapshots))
                THEN excluded.last_position ELSE was.first_position END,
            first_version = CASE WHEN was.name IN (SELECT unnest(snapshots))
                THEN was.last_version + excluded.last_version ELSE was.first_version END
        RETURNING id, last_position, last_version
    )
    SELECT array_agg(id), array_agg(last_version) INTO ids, versions
        FROM (SELECT * FROM written ORDER BY last_position) AS ordered;
    -- Subscripts, since a join that was planned for ten rows takes quadratic time.
    INSERT INTO {s}.record (stream, version, position, at_ms, body)
        SELECT ids[r.change], versions[r.change] - r.following, lasts[r.change] - r.following,
            _at_ms, r.body
        FROM unnest(changes, followers, bodies) AS r (change, following, body);
END $$;

-- Forgets the notes before `from_ms`, and adds one unless `_open_ms` is null.
CREATE FUNCTION {s}.note_age(_partition smallint, from_ms bigint, _open_ms bigint, _position bigint)
RETURNS void LANGUAGE sql AS $$
    DELETE FROM {s}.age WHERE partition = _partition AND open_ms < from_ms;
    INSERT INTO {s}.age SELECT _partition, _open_ms, _position WHERE _open_ms IS NOT NULL;
    -- These are the only batches of an idle log, so it must not wait for the next regular removal.
    DELETE FROM {s}.batch b
        USING (SELECT max(number) AS last FROM {s}.batch WHERE partition = _partition) newest
        WHERE b.partition = _partition AND b.number BETWEEN newest.last - 129 AND newest.last - 2;
$$;

CREATE FUNCTION {s}.release_stream(_kind smallint, _name bytea) RETURNS void LANGUAGE sql AS $$
    DELETE FROM {s}.held WHERE kind = _kind AND name = _name
$$;

-- A page of each stream that exists, after a version. `place` is that of its name, from 1. A stream
-- without such records has one row, with nulls.
CREATE FUNCTION {s}.pages(_kind smallint, names bytea[], after bigint, most bigint)
RETURNS TABLE (
    place bigint, first_version bigint, last_version bigint,
    "position" bigint, version bigint, at_ms bigint, body bytea
) LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
BEGIN
    RETURN QUERY
        SELECT n.place, s.first_version, s.last_version, r.position, r.version, r.at_ms, r.body
        FROM unnest(names) WITH ORDINALITY AS n (name, place)
        CROSS JOIN LATERAL (
            SELECT * FROM {s}.stream s WHERE s.kind = _kind AND s.name = n.name LIMIT 1
        ) AS s
        LEFT JOIN LATERAL (
            SELECT * FROM {s}.record r
            WHERE r.stream = s.id AND r.version > greatest(after, s.first_version - 1)
            ORDER BY r.version LIMIT most
        ) AS r ON true;
END $$;

-- It looks at every stream that has changed since, so it is quick only near the end.
CREATE FUNCTION {s}.tail(_kind smallint, after bigint, most bigint)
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
        ORDER BY r.position LIMIT most;
END $$;

CREATE FUNCTION {s}.open_streams(_kind smallint) RETURNS TABLE (name bytea, label bytea)
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT s.name, s.label FROM {s}.stream s
        WHERE s.kind = _kind AND s.is_open ORDER BY s.last_position;
END $$;

CREATE FUNCTION {s}.old_streams(_kind smallint, up_to bigint, most bigint) RETURNS SETOF bytea
LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_sort = off SET jit = off AS $$
BEGIN
    RETURN QUERY SELECT name FROM {s}.stream
        WHERE kind = _kind AND NOT is_open AND NOT is_kept AND last_position <= up_to
        ORDER BY last_position LIMIT most;
END $$;

CREATE FUNCTION {s}.marked(_kind smallint, _mark bytea) RETURNS SETOF bytea LANGUAGE plpgsql STABLE
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan
SET jit = off AS $$
BEGIN
    -- The sum keeps the primary key out of the plan.
    RETURN QUERY SELECT name FROM {s}.stream WHERE mark = _mark AND kind + 0 = _kind LIMIT 1;
END $$;

-- A page of a list, the last changed first. `word` is searched for in the label with a space at
-- both ends. A page that has looked at `walk` streams and is not full ends with a nameless row.
CREATE FUNCTION {s}.list(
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
            SELECT FROM {s}.stream s
            WHERE s.kind = _kind AND s.name >= prefix AND s.name < prefix_end LIMIT walk
        ) AS few
    ) THEN
        OPEN newest NO SCROLL FOR SELECT * FROM {s}.stream s
            WHERE s.kind = _kind AND s.name >= prefix AND s.name < prefix_end
                AND s.last_position < before
            ORDER BY s.last_position DESC;
    ELSE
        OPEN newest NO SCROLL FOR SELECT * FROM (
            (SELECT * FROM {s}.stream s WHERE s.kind = _kind AND s.last_position < before
                AND s.is_open ORDER BY s.last_position DESC)
            UNION ALL (SELECT * FROM {s}.stream s WHERE s.kind = _kind AND s.last_position < before
                AND NOT s.is_open AND s.is_kept ORDER BY s.last_position DESC)
            UNION ALL (SELECT * FROM {s}.stream s WHERE s.kind = _kind AND s.last_position < before
                AND NOT s.is_open AND NOT s.is_kept ORDER BY s.last_position DESC)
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

-- The import of a log, and the acceptance of a loss.

CREATE FUNCTION {s}.begin_log(_partition smallint) RETURNS void LANGUAGE sql AS $$
    UPDATE {s}.partition SET is_importing = true WHERE id = _partition
$$;

CREATE FUNCTION {s}.import_log(
    _kind smallint, age_ms bigint[], age_positions bigint[], held_names bytea[],
    ids bigint[], names bytea[], slots integer[], states bytea[], labels bytea[], marks bytea[],
    opens boolean[], keeps boolean[], first_positions bigint[], first_versions bigint[],
    last_positions bigint[], last_versions bigint[], changed_ms bigint[],
    streams bigint[], versions bigint[], positions bigint[], times bigint[], bodies bytea[]
) RETURNS void LANGUAGE sql AS $$
    INSERT INTO {s}.age SELECT _kind, * FROM unnest(age_ms, age_positions);
    INSERT INTO {s}.held SELECT _kind, * FROM unnest(held_names) ON CONFLICT DO NOTHING;
    INSERT INTO {s}.stream (
        kind, id, name, slot, state, label, mark, is_open, is_kept,
        first_position, first_version, last_position, last_version, changed_at_ms
    ) SELECT _kind, * FROM unnest(
        ids, names, slots, states, labels, marks, opens, keeps,
        first_positions, first_versions, last_positions, last_versions, changed_ms
    );
    INSERT INTO {s}.record (stream, version, position, at_ms, body)
        SELECT * FROM unnest(streams, versions, positions, times, bodies);
$$;

CREATE FUNCTION {s}.finish_log(
    _kind smallint, _cluster text, _log_id bigint, _secret bytea, last_epoch bigint,
    _loss_epoch bigint, _loss_position bigint, holds_open boolean
) RETURNS void LANGUAGE sql AS $$
    UPDATE {s}.meta SET cluster = _cluster, epoch_floor = greatest(epoch_floor, last_epoch);
    UPDATE {s}.partition SET is_importing = false, log_id = _log_id, secret = _secret,
        loss_epoch = _loss_epoch, loss_position = _loss_position WHERE id = _kind;
    INSERT INTO {s}.held SELECT kind, name FROM {s}.stream
        WHERE holds_open AND kind = _kind AND is_open ON CONFLICT DO NOTHING;
$$;

-- For an operator, while no node runs: go on although commits are lost. As after a restore, epochs
-- and positions skip all that may have been used, and open streams are held.
CREATE FUNCTION {s}.accept_loss() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    now_us bigint := extract(epoch FROM clock_timestamp()) * 1000000;
    next_epoch bigint;
    log record;
BEGIN
    PERFORM FROM {s}.partition ORDER BY id FOR UPDATE;
    PERFORM FROM {s}.meta WHERE state IN ('live', 'lost') FOR UPDATE;
    IF NOT FOUND THEN
        RAISE 'this store was moved, or is being restored';
    END IF;
    SELECT greatest(now_us / 1000000, greatest(epoch_floor, (SELECT max(epoch) FROM {s}.partition))
        + 1001) INTO next_epoch FROM {s}.meta;
    UPDATE {s}.meta SET state = 'live', detail = NULL, epoch_floor = next_epoch - 1;
    FOR log IN
        SELECT DISTINCT ON (partition) *, greatest(now_us, position + 16777216) AS skipped
        FROM {s}.batch WHERE partition BETWEEN 1 AND 4 ORDER BY partition, number DESC
    LOOP
        INSERT INTO {s}.batch (partition, number, id, position, stamp, open_ms) VALUES
            (log.partition, log.number + 1, {s}.random_id(), log.skipped, log.stamp, log.open_ms);
        UPDATE {s}.partition SET loss_epoch = next_epoch, loss_position = log.skipped
            WHERE id = log.partition;
    END LOOP;
    INSERT INTO {s}.held SELECT kind, name FROM {s}.stream WHERE is_open ON CONFLICT DO NOTHING;
    PERFORM {s}.skip_events(now_us / 1000);
END $$;

-- Event stores and documents. Names are `bytea`: they hold any Unicode and are ordered by bytes,
-- whatever the encoding and the collation of the database. None is longer than 256 bytes, far
-- below the limit of an index entry. Numbers that use 64 bits are stored with the same bits.

-- Each store has its own table of events and of terms, so that the planner never takes the
-- statistics of a large store for those of a small one. An erased event keeps only the first five
-- columns.
CREATE TABLE {s}.event (
    position bigint PRIMARY KEY,
    version bigint NOT NULL,
    at_ms bigint NOT NULL,
    id_hash bigint,
    content bytea NOT NULL,
    stream bytea,
    id bytea,
    type bytea,
    tags bytea[],
    schema_version bigint,
    time bytea,
    -- The outer key that has encrypted `data`, if any.
    key_id bigint,
    data bytea,
    metadata bytea,
    sealed bytea
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_insert_scale_factor = 0.02);
CREATE INDEX ON {s}.event (stream, version) WHERE stream IS NOT NULL;
CREATE INDEX ON {s}.event (id_hash) WHERE id_hash IS NOT NULL;

-- `t` and the type, and `g` and each tag, of every event that is not erased.
CREATE TABLE {s}.event_term (
    position bigint NOT NULL,
    term bytea NOT NULL,
    PRIMARY KEY (term, position)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_insert_scale_factor = 0.02);

CREATE TABLE {s}.schemas_event (LIKE {s}.event INCLUDING ALL);
CREATE TABLE {s}.schemas_event_term (LIKE {s}.event_term INCLUDING ALL);
CREATE TABLE {s}.retention_event (LIKE {s}.event INCLUDING ALL);
CREATE TABLE {s}.retention_event_term (LIKE {s}.event_term INCLUDING ALL);
CREATE TABLE {s}.subjects_event (LIKE {s}.event INCLUDING ALL);
CREATE TABLE {s}.subjects_event_term (LIKE {s}.event_term INCLUDING ALL);

-- One row for each store. A write inserts the next number and deletes the one before: updates of
-- one row get slower and slower while a prepared transaction exists.
CREATE TABLE {s}.event_head (
    store text COLLATE "C" NOT NULL,
    number bigint NOT NULL,
    position bigint NOT NULL,
    at_ms bigint NOT NULL,
    -- A position, a time, a position, and so on.
    clock_resets bigint[] NOT NULL,
    is_importing boolean NOT NULL,
    PRIMARY KEY (store, number)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 10000);

CREATE TABLE {s}.event_stream (
    store text COLLATE "C" NOT NULL,
    name bytea NOT NULL,
    first bigint NOT NULL,
    last bigint NOT NULL,
    erased bigint NOT NULL,
    is_closed boolean NOT NULL,
    PRIMARY KEY (store, name)
) WITH (fillfactor = 80, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX ON {s}.event_stream (erased) WHERE erased < first;

CREATE TABLE {s}.event_token (
    store text COLLATE "C" NOT NULL,
    name bytea NOT NULL,
    token bigint NOT NULL,
    PRIMARY KEY (store, name)
) WITH (fillfactor = 80);

CREATE TABLE {s}.event_branch (
    store text COLLATE "C" NOT NULL,
    name bytea NOT NULL,
    is_prepared boolean NOT NULL,
    state bytea NOT NULL,
    PRIMARY KEY (store, name)
) WITH (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 50000);
CREATE INDEX ON {s}.event_branch (is_prepared) WHERE is_prepared;

-- The outer keys that `subjects_event` may need: their ids, never the keys.
CREATE TABLE {s}.outer_key (
    id bigint PRIMARY KEY,
    -- Whether all keys of subjects were encrypted with it when it was last given to an owner.
    is_complete boolean NOT NULL
);

CREATE TABLE {s}.document (
    collection text COLLATE "C" NOT NULL,
    name bytea NOT NULL,
    content bytea NOT NULL,
    PRIMARY KEY (collection, name)
);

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

-- The append of a share. A migration replaces the function of 0.4.0, which knows no packs. In a
-- store that is not spread, nothing calls it.

-- As `add_records`, but it takes the positions: `ends` counts the records up to each change's last.
-- `laned` has the changes that set their stream's places in lanes, `place_ends` counts their places,
-- and the last two arrays describe these. Returns the positions of the first and the last record.
CREATE OR REPLACE FUNCTION {s}.add_shared_records(
    _kind smallint, _at_ms bigint, snapshots bytea[],
    names bytea[], slots integer[], states bytea[], labels bytea[], marks bytea[],
    opens boolean[], keeps boolean[], cuts boolean[], counts bigint[], ends bigint[],
    changes integer[], followers bigint[], bodies bytea[],
    laned integer[], place_ends integer[], branches smallint[], keys bytea[]
) RETURNS bigint[] LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET enable_hashjoin = off
SET enable_mergejoin = off SET plan_cache_mode = force_generic_plan SET jit = off AS $$
DECLARE
    positions bigint[] := {s}.next_positions(_kind, ends[cardinality(ends)]::integer);
    ids bigint[];
    versions bigint[];
    _name bytea;
    cut record;
    place integer := 0;
    own smallint[];
    had record;
    at integer;
BEGIN
    FOREACH _name IN ARRAY snapshots LOOP
        SELECT id, first_version INTO cut FROM {s}.stream WHERE kind = _kind AND name = _name;
        DELETE FROM {s}.record WHERE stream = cut.id AND version >= cut.first_version;
    END LOOP;
    WITH written AS (
        INSERT INTO {s}.stream AS was (
            kind, name, slot, state, label, mark, is_open, is_kept, changed_at_ms,
            last_position, last_version, first_position, first_version
        )
        SELECT _kind, c.name, c.slot, c.state, c.label, c.mark, c.is_open, c.is_kept, _at_ms,
            positions[c.last], c.count,
            positions[CASE WHEN c.is_cut THEN c.last ELSE c.last - c.count + 1 END],
            CASE WHEN c.is_cut THEN c.count ELSE 1 END
        FROM unnest(names, slots, states, labels, marks, opens, keeps, cuts, counts, ends)
            AS c (name, slot, state, label, mark, is_open, is_kept, is_cut, count, last)
        ON CONFLICT (kind, name) DO UPDATE SET
            state = excluded.state, label = excluded.label, is_open = excluded.is_open,
            is_kept = excluded.is_kept, changed_at_ms = excluded.changed_at_ms,
            last_position = excluded.last_position,
            last_version = was.last_version + excluded.last_version,
            first_position = CASE WHEN was.name IN (SELECT unnest(snapshots))
                THEN excluded.last_position ELSE was.first_position END,
            first_version = CASE WHEN was.name IN (SELECT unnest(snapshots))
                THEN was.last_version + excluded.last_version ELSE was.first_version END
        RETURNING id, last_position, last_version
    )
    SELECT array_agg(id), array_agg(last_version) INTO ids, versions
        FROM (SELECT * FROM written ORDER BY last_position) AS ordered;
    -- Another share can take positions between those of a pack. Then the pack lists its own.
    INSERT INTO {s}.record (stream, version, position, at_ms, body)
        SELECT ids[r.change], versions[r.change] - r.following, positions[r.last], _at_ms,
            CASE WHEN positions[r.last] - positions[r.last - r.earlier] = r.earlier THEN r.body
            ELSE (
                SELECT string_agg(decode('f7', 'hex') || int8send(positions[nth]), '' ORDER BY nth)
                FROM generate_series(r.last - r.earlier, r.last) AS nth
            ) || r.body END
        FROM (
            SELECT *, ends[change] - following AS last,
                CASE WHEN body = '' THEN 0 ELSE greatest(get_byte(body, 0) - 248, 0) END AS earlier
            FROM unnest(changes, followers, bodies) AS sent (change, following, body)
        ) AS r;
    FOR one IN 1 .. cardinality(laned) LOOP
        _name := names[laned[one]];
        own := branches[place + 1 : place_ends[one]];
        FOR had IN SELECT * FROM {s}.lane WHERE stream = _name LOOP
            at := array_position(own, had.branch);
            IF keys[place + at] = had.key THEN
                own[at] := NULL;
            ELSE
                DELETE FROM {s}.lane WHERE key = had.key AND number = had.number;
            END IF;
        END LOOP;
        FOR nth IN 1 .. cardinality(own) LOOP
            CONTINUE WHEN own[nth] IS NULL;
            INSERT INTO {s}.lane (key, number, stream, branch) VALUES (
                keys[place + nth], positions[ends[laned[one]]] * 256 + own[nth],
                _name, own[nth]
            );
        END LOOP;
        place := place_ends[one];
    END LOOP;
    RETURN ARRAY[positions[1], positions[cardinality(positions)]];
END $$;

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

-- Keeps nodes up to 0.4.0 out of a migrated store: they cannot read labels, failures, restarts and
-- packs. It adds only what is missing, and nothing to a store that is not migrated.
DO $do$
DECLARE
    store oid := (SELECT relnamespace FROM pg_class WHERE oid = (SELECT tableoid FROM {s}.meta));
    unguarded record;
BEGIN
    PERFORM FROM pg_class WHERE relnamespace = store AND relname = 'stream_label';
    IF NOT FOUND THEN
        RETURN;
    END IF;
    PERFORM FROM pg_proc WHERE pronamespace = store AND proname = 'refuse_unmigrated_node';
    IF NOT FOUND THEN
        CREATE FUNCTION {s}.refuse_unmigrated_node() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
            RAISE 'it has the tables of a version after 0.4.0, and this node has %',
                encode(NEW.version, 'escape') USING ERRCODE = 'HF007';
        END $$;
        CREATE TRIGGER refuse_unmigrated_node AFTER INSERT OR UPDATE ON {s}.node FOR EACH ROW
            WHEN (NEW.format_max < 3) EXECUTE FUNCTION {s}.refuse_unmigrated_node();
    END IF;
    -- A node that was paused during the migration goes on running, and its row in `node` expires.
    -- So the statement that begins an epoch must itself declare what its program reads.
    FOR unguarded IN
        SELECT c.oid::regclass AS name FROM pg_class c
        WHERE relnamespace = store AND relname IN ('epoch', 'share') AND NOT EXISTS (
            SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'refuse_unmigrated_node'
        ) ORDER BY relname
    LOOP
        EXECUTE format($$
            CREATE TRIGGER refuse_unmigrated_node AFTER INSERT ON %s FOR EACH ROW WHEN (
                NEW.address <> ''
                AND coalesce(current_setting('handfast.format_max', true), '') = ''
            ) EXECUTE FUNCTION {s}.refuse_unmigrated_node()
        $$, unguarded.name);
    END LOOP;
END $do$;

-- Keeps nodes before 0.4.0 out of a store that has had a session lease: they would roll back
-- branches of committed transactions. It adds only what is missing, to a store of either format.
-- HF007: the node is too old, HF008: this role may not add it.
DO $do$
DECLARE
    store oid := (SELECT relnamespace FROM pg_class WHERE oid = (SELECT tableoid FROM {s}.meta));
    unguarded regclass;
BEGIN
    PERFORM FROM pg_proc WHERE pronamespace = store AND proname = 'refuse_older_node';
    IF NOT FOUND THEN
        CREATE FUNCTION {s}.refuse_older_node() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
            -- A node that has joined just before the first lease stays listed, which stops leases.
            IF TG_OP = 'UPDATE' THEN
                IF OLD.version = NEW.version AND OLD.seen_at > now() - interval '5 s' THEN
                    RETURN NULL;
                END IF;
            END IF;
            -- A take-over has locked the partitions by now, so no lease can follow this check.
            PERFORM FROM {s}.document WHERE collection = 'state' AND name = 'session-leases';
            IF FOUND THEN
                RAISE 'it has had session leases, so it needs version 0.4.0, and this node has %',
                    encode(NEW.version, 'escape') USING ERRCODE = 'HF007';
            END IF;
            RETURN NULL;
        END $$;
    END IF;
    FOR unguarded IN
        SELECT c.oid FROM pg_class c
        WHERE relnamespace = store AND relname IN ('epoch', 'node', 'share') AND NOT EXISTS (
            SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'refuse_older_node'
        ) ORDER BY relname
    LOOP
        EXECUTE format($$
            CREATE TRIGGER refuse_older_node AFTER INSERT OR UPDATE OF version ON %s FOR EACH ROW
            WHEN (encode(NEW.version, 'escape') ~ '^0[.][0-3][.]')
            EXECUTE FUNCTION {s}.refuse_older_node()
        $$, unguarded);
    END LOOP;
EXCEPTION WHEN insufficient_privilege THEN
    RAISE 'it lacks the triggers that keep older nodes out, and this role may not add them'
        USING ERRCODE = 'HF008';
END $do$;
