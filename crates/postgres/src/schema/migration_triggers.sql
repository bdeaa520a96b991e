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
