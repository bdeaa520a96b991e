//! Keeps a token within its [`Scope`]: the resources, sagas and name prefixes to which it is
//! limited. Several teams can then share a node without reaching each other's data. The handlers of
//! requests call these checks before they do anything. A refusal depends on the request and the
//! scope alone, so it does not reveal what exists.

mod events;
mod hide;
mod lists;
mod text;

pub use self::hide::HIDDEN;
pub use self::hide::Hide;
pub use crate::config::Scope;
use crate::problem::{Problem, codes};

impl Scope {
    /// Checks a gid, lock, key, stream or other name, which the request has in `field`.
    ///
    /// # Errors
    /// It begins with none of the prefixes. The problem carries them.
    pub fn check_name(&self, field: &str, name: &str) -> Result<(), Problem> {
        let Some(prefixes) = self.prefixes().filter(|_| !self.has_name(name)) else {
            return Ok(());
        };
        let detail = format!("`{field}`: {name:?} begins with none of the token's prefixes");
        let cure = format!("Use a name that begins with {}.", quoted(prefixes, " or "));
        Err(Problem::new(&codes::OUT_OF_SCOPE, detail).cure(cure).prefixes(prefixes))
    }

    /// Checks a resource that the request names in `field`.
    ///
    /// # Errors
    /// The token's own text may not name it.
    pub fn check_resource(&self, field: &str, name: &str) -> Result<(), Problem> {
        if self.has_resource(name) {
            return Ok(());
        }
        Err(self.no_resource(format!("`{field}`: {name:?} is not among the token's resources")))
    }

    /// The refusal of a resource outside the scope, with a cure that names what is allowed.
    pub fn no_resource(&self, detail: String) -> Problem {
        let resources = self.resources().unwrap_or_default();
        let cure = match (resources, self.sagas()) {
            ([], Some(sagas @ [_, ..])) => {
                format!("The token may name no resource. Run the saga {}.", quoted(sagas, " or "))
            }
            ([], _) => "The token may name no resource. Use another token.".into(),
            _ => format!("Use {}, or another token.", quoted(resources, " or ")),
        };
        Problem::new(&codes::OUT_OF_SCOPE, detail).cure(cure)
    }

    /// Checks the name of a saga, which the request has in `field`. If the token has no list of
    /// sagas, their resources count too: see [`Scope::has_saga`].
    ///
    /// # Errors
    /// It is not in the token's list of sagas; without such a list, it lacks a prefix.
    pub fn check_saga(&self, field: &str, name: &str) -> Result<(), Problem> {
        let Some(sagas) = self.sagas() else { return self.check_name(field, name) };
        if self.has_saga(name, []) {
            return Ok(());
        }
        let detail = format!("`{field}`: {name:?} is not among the token's sagas");
        let cure = match sagas {
            [] => "The token has no sagas. Use another token.".into(),
            _ => format!("Use {}, or another token.", quoted(sagas, " or ")),
        };
        Err(Problem::new(&codes::OUT_OF_SCOPE, detail).cure(cure))
    }

    /// Checks something that concerns all teams, such as "a flow over all streams".
    ///
    /// # Errors
    /// The token has a scope.
    pub fn check_all(&self, what: &str) -> Result<(), Problem> {
        if self.is_all() {
            return Ok(());
        }
        let detail = format!("{what} concerns the whole node, and the token has a scope");
        Err(Problem::new(&codes::OUT_OF_SCOPE, detail)
            .cure("Use a token without `resources`, `sagas` and `prefixes`."))
    }
}

fn quoted(names: &[String], between: &str) -> String {
    names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(between)
}
