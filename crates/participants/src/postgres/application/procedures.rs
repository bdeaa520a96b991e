//! Two procedures beside the marker table, which begin and end a session branch.
//!
//! A connection compiles them once, so they take half the time of `DO` blocks. They run with the
//! rights of their caller, and so give nobody a right. Their names end with a hash of their text,
//! so that nodes of different versions and settings can share a database.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use handfast_core::id::BranchId;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::{
    MAY_SET, NAME_END,
    checks::{Checks, NO_COMMIT, quoted},
};
use crate::{
    hex::hex,
    postgres::{errors::Fault, marker::note, session::Session},
    session::GATE_END,
};

/// The last parameter of `begin`. A database that lacks the procedure repeats it in its error.
const DATABASE_PARAMETER: &str =
    "\"Handfast: this connection leads to another server or database\"";

/// The least time between two tries to make them: each failure is an error in the server's log.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// When a resource last tried to make procedures, by the name of the first.
#[derive(Default)]
pub(in crate::postgres) struct LastTry(Mutex<HashMap<String, Instant>>);

/// The procedures for one marker table and one `session_role`.
pub(in crate::postgres) struct Procedures {
    /// The schema of the table, quoted.
    schema: String,
    begin: Routine,
    end: Routine,
    /// For statements that cannot call a procedure. Each returns an empty text.
    functions: Vec<Routine>,
}

/// The name and the type of each parameter.
type Parameters = Vec<(&'static str, &'static str)>;
type Definition = (Parameters, String);

struct Routine {
    is_function: bool,
    /// With the schema.
    name: String,
    /// Each is text, or has the type of its literal, so that no other procedure of this name fits a
    /// call better.
    parameters: Parameters,
    body: String,
}

impl Procedures {
    /// `table` has its schema, and no dot in its own name.
    pub(super) fn new(table: &str, role: Option<&str>) -> Self {
        let checks = Checks {
            id: "id".into(),
            application_name: format!("(id || '{NAME_END}')"),
            deadline: "to_timestamp(CAST(deadline AS float8))".into(),
            started: "CAST(started AS timestamptz)".into(),
            database: "CAST($6 AS bigint)".into(),
            node: "CAST(node AS oid)".into(),
            may_set: MAY_SET.into(),
            role,
        };
        let mark = format!(
            "why = set_config('application_name', {}, true); \
             INSERT INTO {table} (branch, gid) VALUES (id || '{GATE_END}', ''), (id, gid); \
             EXECUTE concat('DECLARE ', quote_ident(id), ' ', {}); ",
            checks.application_name,
            quoted(NO_COMMIT)
        );
        let texts = |names: &[&'static str]| names.iter().map(|name| (*name, "text")).collect();
        let of_begin = texts(&["id", "gid", "deadline", "started", "node", DATABASE_PARAMETER]);
        let of_end = texts(&["id", "deadline"]);
        Self::of(table, (of_begin, checks.begin(&mark)), (of_end, checks.end()), "")
    }

    /// Each pair is for the begin and the end. They are made only together, so all names change
    /// with any body.
    pub(super) fn with_functions(
        table: &str,
        [begin, end]: [Definition; 2],
        functions: [Definition; 2],
    ) -> Self {
        let bodies = format!("{}{}{}{}", begin.1, end.1, functions[0].1, functions[1].1);
        let procedures = Self::of(table, begin, end, &bodies);
        let function = |(name, (parameters, block)): (&str, Definition)| Routine {
            is_function: true,
            name: format!("{name}_function"),
            parameters,
            body: format!("BEGIN {block}; RETURN ''; END"),
        };
        let functions = procedures.names().into_iter().zip(functions).map(function).collect();
        Self { functions, ..procedures }
    }

    /// The hashes in their names also cover `more`.
    fn of(table: &str, begin: Definition, end: Definition, more: &str) -> Self {
        let schema = table.rsplit_once('.').map_or("public", |(schema, _)| schema);
        let procedure = |verb: &str, (parameters, body): Definition| {
            let hash = hex(&Sha256::digest(format!("{table}{body}{more}"))[..6]);
            let name = format!("{schema}.handfast_{verb}_{hash}");
            Routine { is_function: false, name, parameters, body }
        };
        let (begin, end) = (procedure("begin", begin), procedure("end", end));
        Self { schema: schema.into(), begin, end, functions: Vec::new() }
    }

    /// Their names, with the schema.
    pub(super) fn names(&self) -> [&str; 2] {
        [&self.begin.name, &self.end.name]
    }

    /// Only after [`Procedures::with_functions`].
    pub(super) fn function_names(&self) -> [&str; 2] {
        [&self.functions[0].name, &self.functions[1].name]
    }

    /// `gid` is an expression. The last three say where the node is: the start of its server, the
    /// oid of its user, and its database.
    pub(super) fn begin(
        &self,
        id: &BranchId,
        gid: &str,
        deadline_s: &str,
        [started, node, database]: [&String; 3],
    ) -> String {
        format!(
            "CALL {}('{id}', {gid}, '{deadline_s}', '{started}', '{node}', \
             {DATABASE_PARAMETER} => '{database}')",
            self.begin.name
        )
    }

    pub(super) fn end(&self, id: &BranchId, deadline_s: &str) -> String {
        format!("CALL {}('{id}', '{deadline_s}')", self.end.name)
    }

    /// An expression for whether all exist, and everybody may call them. They must be the node's
    /// own: applications would run another user's code with their rights.
    pub(super) fn exist(&self) -> String {
        let (count, oids) = (self.routines().count(), self.oids());
        format!(
            "(SELECT count(*) = {count} FROM pg_proc WHERE oid IN ({oids}) \
             AND pg_get_userbyid(proowner) = current_user \
             AND has_function_privilege('public', oid, 'execute'))"
        )
    }

    /// An expression for whether none exists, and the node has the right to make them.
    pub(super) fn may_be_made(&self) -> String {
        let (oids, schema) = (self.oids(), quoted(&self.schema));
        format!(
            "coalesce({oids}) IS NULL \
             AND has_schema_privilege(to_regnamespace({schema}), 'create')"
        )
    }

    fn routines(&self) -> impl Iterator<Item = &Routine> {
        [&self.begin, &self.end].into_iter().chain(&self.functions)
    }

    fn oids(&self) -> String {
        let oid = |routine: &Routine| format!("to_regprocedure({})", quoted(&routine.signature()));
        Vec::from_iter(self.routines().map(oid)).join(", ")
    }

    /// Whether it has made them.
    pub(super) async fn make(&self, session: &Session) -> Result<bool, Fault> {
        {
            let mut last = session.shared.procedures_tried.0.lock();
            if last.get(&self.begin.name).is_some_and(|last| last.elapsed() < TRY_AGAIN_AFTER) {
                return Ok(false);
            }
            last.insert(self.begin.name.clone(), Instant::now());
        }
        let definitions = Vec::from_iter(self.routines().map(Routine::definition));
        note(session.client(), &definitions.join("; ")).await
    }
}

impl Routine {
    fn signature(&self) -> String {
        let types = Vec::from_iter(self.parameters.iter().map(|(_, of_type)| *of_type));
        format!("{}({})", self.name, types.join(", "))
    }

    fn definition(&self) -> String {
        let (name, signature, body) = (&self.name, self.signature(), quoted(&self.body));
        let parameters = self.parameters.iter().map(|(name, of_type)| format!("{name} {of_type}"));
        let (kind, returns) =
            if self.is_function { ("FUNCTION", " RETURNS text") } else { ("PROCEDURE", "") };
        format!(
            "CREATE {kind} {name}({}){returns} LANGUAGE plpgsql AS {body}; \
             GRANT EXECUTE ON {kind} {signature} TO PUBLIC",
            Vec::from_iter(parameters).join(", ")
        )
    }
}
