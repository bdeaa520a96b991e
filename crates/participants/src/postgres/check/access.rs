//! Finds other roles' privileges on the tables of marks, and row security that restricts the node.
//!
//! Both may be intended, so they are only warnings, and the node changes neither.

use tokio_postgres::Client;

use crate::{Finding, Level::Warning, postgres::errors::Fault, step};

/// The unexpected grantees of the table `$1`. With `$2`, a named role may insert. If the node has
/// no privileges of its own, the roles from which it inherits them are expected too.
const OTHER_ROLES: &str = "WITH granted AS (SELECT relowner, grantee, privilege_type, \
        pg_get_userbyid(grantee) = current_user AS is_own \
        FROM pg_class c, LATERAL (SELECT relacl \
            UNION ALL SELECT attacl FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped \
        ) AS lists (acl), aclexplode(acl) WHERE c.oid = to_regclass($1::text)) \
    SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END \
    FROM granted WHERE grantee = 0 OR NOT (grantee = relowner OR is_own \
        OR $2::bool AND privilege_type = 'INSERT' \
        OR pg_has_role(grantee, 'USAGE') AND NOT pg_has_role(relowner, 'USAGE') \
            AND NOT EXISTS (SELECT FROM granted WHERE is_own)) \
    ORDER BY 1";

/// Whether row security on the table `$1` can deny the node a row in one of the commands `$2`.
const IS_RESTRICTED: &str = "SELECT row_security_active(to_regclass($1::text)) AND EXISTS (\
    SELECT FROM unnest($2::text[]) AS command WHERE (\
        SELECT bool_or(polpermissive AND allows_all) AND bool_and(polpermissive OR allows_all) \
        FROM pg_policy, LATERAL (SELECT \
            (pg_get_expr(coalesce(polwithcheck, polqual), polrelid) = 'true' \
            AND (command = 'INSERT' OR pg_get_expr(polqual, polrelid) = 'true')) IS TRUE \
        ) AS condition (allows_all) \
        WHERE polrelid = to_regclass($1::text) \
        AND command = CASE polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' \
            WHEN 'w' THEN 'UPDATE' WHEN 'd' THEN 'DELETE' ELSE command END \
        AND EXISTS (SELECT FROM unnest(polroles) AS id WHERE id = 0 OR pg_has_role(id, 'USAGE'))\
    ) IS NOT TRUE)";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TableKind {
    Marker,
    Steps,
}

impl TableKind {
    fn node_privileges(self) -> &'static [&'static str] {
        match self {
            Self::Marker => &["SELECT", "INSERT", "DELETE"],
            Self::Steps => &["SELECT", "INSERT", "UPDATE", "DELETE"],
        }
    }
}

/// `table` is the quoted name of a table on which the node has all privileges that it needs.
pub(super) async fn check(client: &Client, table: &str, kind: TableKind) -> Vec<Finding> {
    // An error would mark the resource as unfit, although its work needs none of these catalogs.
    let unchecked = |fault: Fault| {
        let message = format!("access to {table} was not checked: {}", fault.message());
        Some(Finding::new(Warning, "check_failed", message, "look at the server's log"))
    };
    let results = [other_roles(client, table, kind).await, row_security(client, table, kind).await];
    results.into_iter().filter_map(|result| result.unwrap_or_else(unchecked)).collect()
}

async fn other_roles(
    client: &Client,
    table: &str,
    kind: TableKind,
) -> Result<Option<Finding>, Fault> {
    let sessions_insert = kind == TableKind::Marker;
    let rows = client.query(OTHER_ROLES, &[&table, &sessions_insert]).await?;
    let roles: Vec<&str> = rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?;
    if roles.is_empty() {
        return Ok(None);
    }
    let roles = roles.join(", ");
    let user: String = client.query_one_scalar("SELECT quote_ident(user)", &[]).await?;
    let (content, exception) = match kind {
        TableKind::Marker => ("the proof of commits", ", and let users of sessions keep INSERT"),
        TableKind::Steps => ("the outputs of steps and the proof that they ran", ""),
    };
    let message = format!("{table} holds {content}, and other roles have rights on it: {roles}");
    // The grant is for a node that has had its privileges from PUBLIC.
    let cure = format!(
        "revoke them, except from the users of backups and other clusters{exception}: \
         GRANT {} ON {table} TO {user}; REVOKE ALL ON {table} FROM {roles}",
        kind.node_privileges().join(", ")
    );
    Ok(Some(Finding::new(Warning, "marks_exposed", message, cure)))
}

async fn row_security(
    client: &Client,
    table: &str,
    kind: TableKind,
) -> Result<Option<Finding>, Fault> {
    let commands = kind.node_privileges();
    let is_restricted: bool = client.query_one_scalar(IS_RESTRICTED, &[&table, &commands]).await?;
    if !is_restricted {
        return Ok((kind == TableKind::Steps).then(|| step::finding(&Ok(table.into()))));
    }
    let (code, effect) = match kind {
        TableKind::Marker => ("marks_restricted", "branches can fail, or look lost"),
        TableKind::Steps => ("sql_steps_off", "SQL steps and deliveries can get stuck"),
    };
    let message = format!(
        "{table} has row security, and its policies do not give the node's user all rows, so \
         {effect}"
    );
    let cure = format!(
        "first revoke the rights of roles that must not use the table; then \
         ALTER TABLE {table} DISABLE ROW LEVEL SECURITY"
    );
    Ok(Some(Finding::new(Warning, code, message, cure)))
}
