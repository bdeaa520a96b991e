//! The only edition, whose behaviour is the default. Programs may still name it.

pub(crate) const EDITION: u16 = 2027;

pub(crate) fn check(year: u16) -> Result<(), String> {
    match year {
        EDITION => Ok(()),
        _ => Err(format!("the edition {year} is unknown: use {EDITION}, or leave it out")),
    }
}
