-- From format 1 to format 2, in which nodes share transactions and keys. It deposes the owner.
-- HF007: the store is not ready for it.

DO $$
DECLARE
    stored record;
    old text;
BEGIN
    PERFORM {s}.durable(true);
    PERFORM set_config('lock_timeout', '500ms', true);
    -- An append may pause at any moment, and is ended only once it has waited for a while.
    FOR attempt IN 1 .. 6 LOOP
        BEGIN
            PERFORM pg_stat_clear_snapshot();
            PERFORM {s}.end_stuck(250);
            PERFORM FROM {s}.partition ORDER BY id FOR UPDATE;
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            IF attempt = 6 THEN
                RAISE;
            END IF;
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', '2s', true);
    SELECT format, state INTO stored FROM {s}.meta FOR UPDATE;
    IF stored.format <> 1 OR stored.state <> 'live' THEN
        RAISE 'it has format % and is %; only a live store of format 1 can be spread',
            stored.format, stored.state USING ERRCODE = 'HF007';
    END IF;
    SELECT string_agg(encode(name, 'escape'), ', ' ORDER BY name) INTO old FROM {s}.node
        WHERE format_max < 2 AND seen_at > now() - interval '5 s';
    IF old IS NOT NULL THEN
        RAISE 'these nodes read only format 1: %', old USING ERRCODE = 'HF007';
    END IF;
    -- An owner of format 1 fails its next fence, and `take_over` refuses a node that expects it.
    UPDATE {s}.meta SET format = 2;
    UPDATE {s}.partition SET epoch_id = {s}.random_id();
    UPDATE {s}.epoch SET is_released = true WHERE number = (SELECT max(number) FROM {s}.epoch);
END $$;
