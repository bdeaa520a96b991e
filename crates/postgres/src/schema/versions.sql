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
