-- Keeps older programs out of a migrated store. 0.4.0 cannot read labels, failures, restarts and
-- packs. 0.5.0 would miss the runs in `finished`, and run them again. This file adds only what is
-- missing, and nothing to a store of 0.4.0.
DO $do$
DECLARE
    store oid := (SELECT relnamespace FROM pg_class WHERE oid = (SELECT tableoid FROM {s}.meta));
    needed integer := (
        SELECT max(CASE relname WHEN 'stream_label' THEN 3 WHEN 'finished' THEN 4 END)
        FROM pg_class WHERE relnamespace = store
    );
    -- The triggers of lower formats stay, because dropping one would wait for every reader.
    trigger_name text := 'refuse_format_below_' || needed;
    unguarded record;
BEGIN
    IF needed IS NULL THEN
        RETURN;
    END IF;
    CREATE OR REPLACE FUNCTION {s}.refuse_unmigrated_node() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN
        RAISE 'it has the tables of a later version, and this program has %',
            coalesce(nullif(encode(NEW.version, 'escape'), ''), 'an older one')
            USING ERRCODE = 'HF007';
    END $$;
    FOR unguarded IN
        SELECT c.oid::regclass AS name, relname FROM pg_class c
        WHERE relnamespace = store AND relname IN ('epoch', 'node', 'share') AND NOT EXISTS (
            SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = trigger_name
        ) ORDER BY relname
    LOOP
        IF unguarded.relname = 'node' THEN
            EXECUTE format($$
                CREATE TRIGGER %I AFTER INSERT OR UPDATE ON %s FOR EACH ROW
                WHEN (NEW.format_max < %s) EXECUTE FUNCTION {s}.refuse_unmigrated_node()
            $$, trigger_name, unguarded.name, needed);
            CONTINUE;
        END IF;
        -- A node that was paused during the migration goes on running, and its row in `node`
        -- expires. A backup has no such row. So the statement that begins an epoch must itself
        -- declare what its program reads.
        EXECUTE format($$
            CREATE TRIGGER %I AFTER INSERT ON %s FOR EACH ROW WHEN (
                coalesce(nullif(current_setting('handfast.format_max', true), ''), '0')::integer < %s
            ) EXECUTE FUNCTION {s}.refuse_unmigrated_node()
        $$, trigger_name, unguarded.name, needed);
    END LOOP;
END $do$;
