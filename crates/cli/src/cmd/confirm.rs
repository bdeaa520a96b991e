//! Confirmation of a command that cannot be taken back.

use std::io::{IsTerminal as _, Write as _};

use crate::{
    exit::{Exit, Failure},
    output::clean,
};

/// Asks at the terminal, and fails unless the answer is yes. Without a terminal, it fails with
/// `unasked`.
pub fn ask(question: &str, unasked: Failure) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(unasked);
    }
    let mut stderr = std::io::stderr();
    let _ = write!(stderr, "{}? [y/N] ", clean(question));
    let _ = stderr.flush();
    let mut said = String::new();
    let _ = std::io::stdin().read_line(&mut said);
    match said.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new(Exit::Usage, "nothing was done")),
    }
}
