-- The migration of a store that 0.5.0 or an earlier version has made. It deposes nobody, and may be
-- repeated. HF007: a node still runs that cannot read what a migrated store holds.

DO $$
DECLARE
    holders bytea[];
    old text;
BEGIN
    PERFORM {s}.durable(true);
    PERFORM set_config('lock_timeout', '200ms', true);
    PERFORM pg_advisory_xact_lock(7521414230330205044 # tableoid::bigint) FROM {s}.meta;
    -- The first check takes no locks, so that an attempt that must fail interrupts no vacuum.
    FOR check_number IN 1 .. 2 LOOP
        IF check_number = 2 THEN
            -- No append waits for these locks. An autovacuum gives way after `deadlock_timeout`.
            PERFORM set_config('lock_timeout', '1500ms', true);
            LOCK {s}.stream, {s}.record IN SHARE UPDATE EXCLUSIVE MODE;
            -- Appends queue behind the other locks that this transaction waits for.
            PERFORM set_config('lock_timeout', '200ms', true);
            -- No node joins or takes work between this check and the triggers that refuse older ones.
            LOCK {s}.node, {s}.epoch IN SHARE ROW EXCLUSIVE MODE;
            IF (SELECT format FROM {s}.meta) >= 2 THEN
                LOCK {s}.share IN SHARE ROW EXCLUSIVE MODE;
            END IF;
        END IF;
        -- A silent node that was not deposed may only be paused.
        holders := ARRAY(
            SELECT node FROM (SELECT * FROM {s}.epoch ORDER BY number DESC LIMIT 1) AS newest
            WHERE NOT is_released
        );
        IF (SELECT format FROM {s}.meta) >= 2 THEN
            holders := holders || ARRAY(SELECT node FROM {s}.share WHERE NOT has_ended);
        END IF;
        SELECT string_agg(encode(name, 'escape'), ', ' ORDER BY name) INTO old FROM {s}.node
            WHERE format_max < 4 AND (seen_at > now() - interval '5 s' OR name = ANY (holders));
        IF old IS NOT NULL THEN
            RAISE 'these nodes cannot read a migrated store: %', old USING ERRCODE = 'HF007';
        END IF;
    END LOOP;
END $$;
