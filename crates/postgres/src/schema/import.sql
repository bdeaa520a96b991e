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
