//! The SQL for PostgreSQL. It has the rights of docs/reference/postgresql.md.

use postgres_protocol::password::scram_sha_256;

use super::{address::Database, files::Secret, plan::Place};

pub fn resource(place: &Place, database: &Database, password: &Secret) -> String {
    let (name, create_role) = (&place.name, create_role(place, database, password));
    let [user, schema, here] = [&database.user, &database.schema, &database.name].map(|it| id(it));
    let expected = literal(&database.name);
    let create_tables = create_tables(&schema);
    let grants: String = match place.tables.as_slice() {
        [] => format!("-- GRANT SELECT, INSERT, UPDATE, DELETE ON your_table TO {user};\n"),
        tables => tables.iter().map(|table| grant(table, database)).collect(),
    };
    format!(
        "-- `{name}`, PostgreSQL. Run this in the database {here}. It can be repeated.
BEGIN;
DO $$ BEGIN
    IF current_database() <> {expected}::name THEN
        RAISE 'this is for the database %', {expected};
    END IF;
END $$;
{create_role}
GRANT CONNECT ON DATABASE {here} TO {user};
GRANT USAGE ON SCHEMA {schema} TO {user};

-- Marks prove what became of a branch or a step. Never empty these tables.
{create_tables}
GRANT SELECT, INSERT, DELETE ON {schema}.handfast_marker TO {user};
GRANT SELECT, INSERT, UPDATE, DELETE ON {schema}.handfast_marker_steps TO {user};

-- Your tables. Leave out the rights that your statements do not need.
{grants}
-- For sessions, in which your application's own connection takes part:
-- GRANT INSERT ON {schema}.handfast_marker TO your_user;
-- GRANT your_user TO {user};
-- GRANT CREATE ON SCHEMA {schema} TO {user};
COMMIT;

-- Branches that prepare need this setting, and a restart after it. Change and restart standbys
-- first: one with a lower value than its primary stops replaying. On a managed database, set it
-- in the provider's parameters. SQL steps do not need it.
-- ALTER SYSTEM SET max_prepared_transactions = 100;
DO $$ BEGIN
    IF current_setting('max_prepared_transactions')::int < 32 THEN
        RAISE WARNING 'max_prepared_transactions is too low' USING HINT =
            'Standbys first: ALTER SYSTEM SET max_prepared_transactions = 100; then restart.';
    END IF;
END $$;
"
    )
}

pub fn store(place: &Place, database: &Database, password: &Secret) -> String {
    let create_role = create_role(place, database, password);
    let (user, here) = (id(&database.user), id(&database.name));
    let role = literal(&database.user);
    format!(
        "-- The store, PostgreSQL. Run this in any database of its primary.
{create_role}
-- To see in the metrics which standbys are synchronous:
-- GRANT pg_read_all_stats TO {user};

-- A node refuses a store without a synchronous standby. Attach one, and set this on all servers:
-- ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'; SELECT pg_reload_conf();
DO $$ BEGIN
    IF current_setting('synchronous_standby_names') = '' THEN
        RAISE WARNING 'synchronous_standby_names is empty' USING HINT =
            'Attach a synchronous standby, or set store.durability: \"replicated_storage\" if the '
            'storage replicates each commit, or \"single\" for a trial.';
    END IF;
END $$;

-- Only a superuser or a member of a role can give it a database, and maintain its tables.
DO $$ BEGIN
    IF NOT pg_has_role({role}::name, 'USAGE') THEN
        EXECUTE format('GRANT %I TO %I', {role}, current_user);
    END IF;
END $$;

-- The first node makes its tables. For a database that is there, this is enough:
-- GRANT CREATE ON DATABASE {here} TO {user};
CREATE DATABASE {here} OWNER {user};
"
    )
}

/// A table that exists keeps its grants, since the sessions of applications depend on them.
fn create_tables(schema: &str) -> String {
    format!(
        "DO $$ DECLARE
    tables name[] := ARRAY['handfast_marker', 'handfast_marker_steps'];
    existing oid[] := ARRAY(SELECT oid FROM pg_class WHERE relname = ANY (tables));
    revocation text;
BEGIN
    CREATE TABLE IF NOT EXISTS {schema}.handfast_marker (
        branch text PRIMARY KEY, gid text NOT NULL, at timestamptz NOT NULL DEFAULT now());
    CREATE TABLE IF NOT EXISTS {schema}.handfast_marker_steps (
        branch text, op text, gid text NOT NULL, value bytea,
        at timestamptz NOT NULL DEFAULT now(), ended_s bigint NOT NULL DEFAULT 0,
        PRIMARY KEY (branch, op));
    CREATE INDEX IF NOT EXISTS handfast_marker_steps_ended_s_branch_idx
        ON {schema}.handfast_marker_steps (ended_s, branch);
    -- Default privileges may have granted the new tables to other roles.
    FOR revocation IN SELECT DISTINCT format('REVOKE ALL ON %s FROM %s', c.oid::regclass,
            CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
        FROM pg_class c, aclexplode(relacl)
        WHERE relname = ANY (tables) AND c.oid <> ALL (existing) AND grantee <> relowner
    LOOP
        EXECUTE revocation;
    END LOOP;
END $$;"
    )
}

/// Others may depend on the password of a role that exists.
fn create_role(place: &Place, database: &Database, password: &Secret) -> String {
    let (name, user) = (&place.name, id(&database.user));
    let hash = scram_sha_256(password.text.as_bytes());
    format!(
        "-- The hash is that of the password in {name}.password.
DO $$ BEGIN
    CREATE ROLE {user} LOGIN PASSWORD '{hash}';
EXCEPTION WHEN duplicate_object THEN
    RAISE NOTICE 'the role exists, and keeps its password: {name}.password must have that one';
END $$;"
    )
}

fn grant(table: &str, database: &Database) -> String {
    let (schema, table) = table.split_once('.').unwrap_or((&database.schema, table));
    let is_other = schema != database.schema;
    let [in_schema, named, role] = [schema, table, &database.user].map(literal);
    let [schema, table, user] = [schema, table, &database.user].map(id);
    let usage = is_other.then(|| format!("GRANT USAGE ON SCHEMA {schema} TO {user};\n"));
    let usage = usage.unwrap_or_default();
    format!(
        "{usage}GRANT SELECT, INSERT, UPDATE, DELETE ON {schema}.{table} TO {user};
-- The sequences of its defaults, such as those of `serial` columns.
DO $$ DECLARE used regclass; BEGIN
    FOR used IN SELECT s.oid FROM pg_attrdef a
        JOIN pg_depend d ON (d.classid, d.objid) = ('pg_attrdef'::regclass, a.oid)
        JOIN pg_class s ON (d.refclassid, d.refobjid, s.relkind) = (s.tableoid, s.oid, 'S')
        WHERE a.adrelid = format('%I.%I', {in_schema}, {named})::regclass
    LOOP
        EXECUTE format('GRANT USAGE ON SEQUENCE %s TO %I', used, {role});
    END LOOP;
END $$;
"
    )
}

/// A name that stays one also in a comment, and between `$$`.
fn id(name: &str) -> String {
    match name.chars().all(is_plain) {
        true => format!("\"{name}\""),
        false => format!("U&\"{}\"", escaped(name, |code| format!("\\+{code:06X}"))),
    }
}

/// The same for a text, whatever `standard_conforming_strings` is.
fn literal(text: &str) -> String {
    match text.chars().all(is_plain) {
        true => format!("'{text}'"),
        false => format!("E'{}'", escaped(text, |code| format!("\\U{code:08X}"))),
    }
}

fn escaped(text: &str, escape: impl Fn(u32) -> String) -> String {
    text.chars().map(|c| if is_plain(c) { c.into() } else { escape(c.into()) }).collect()
}

fn is_plain(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-. @".contains(c)
}
