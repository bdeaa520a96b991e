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
