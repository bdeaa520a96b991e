-- Whoever may write the store may use what this transaction has added, whichever role has run it.
DO $$
DECLARE
    grant_it text;
BEGIN
    FOR grant_it IN
        SELECT format('GRANT %s TO %s', added.what,
            CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END)
        FROM pg_class m, aclexplode(coalesce(m.relacl, acldefault('r', m.relowner))) a, LATERAL (
            SELECT CASE c.relkind WHEN 'S' THEN 'USAGE, SELECT, UPDATE ON SEQUENCE '
                ELSE 'SELECT, INSERT, UPDATE, DELETE ON ' END || c.oid::regclass::text
            FROM pg_class c
            WHERE c.relnamespace = m.relnamespace AND c.relkind IN ('r', 'S') AND age(c.xmin) <= 0
            UNION ALL SELECT 'EXECUTE ON FUNCTION ' || p.oid::regprocedure::text
            FROM pg_proc p WHERE p.pronamespace = m.relnamespace AND age(p.xmin) <= 0
        ) AS added (what)
        WHERE m.oid = (SELECT tableoid FROM {s}.meta) AND a.privilege_type = 'INSERT'
    LOOP
        EXECUTE grant_it;
    END LOOP;
END $$;
