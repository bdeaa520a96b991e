//! `round`, `floor`, `ceil` and `fixed`: their decimals and their modes.

use super::{Stop, evaluate::Run, value::Value};

/// The most decimals that a number is rounded to.
const DECIMALS_MAX: u32 = 100;

/// Where a number between two others goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoundingMode {
    /// To the nearer one, and a half away from zero.
    HalfUp,
    /// To the nearer one, and a half toward zero.
    HalfDown,
    /// To the nearer one, and a half to the even one.
    HalfEven,
    /// Away from zero.
    Up,
    /// Toward zero.
    Down,
    Floor,
    Ceiling,
}

/// The names are those of Java's `RoundingMode` and Python's `decimal`.
const MODES: [(&str, RoundingMode); 7] = [
    ("half_up", RoundingMode::HalfUp),
    ("half_down", RoundingMode::HalfDown),
    ("half_even", RoundingMode::HalfEven),
    ("up", RoundingMode::Up),
    ("down", RoundingMode::Down),
    ("floor", RoundingMode::Floor),
    ("ceiling", RoundingMode::Ceiling),
];

/// Reads the second argument.
pub(super) fn decimals(value: &Value) -> Result<u32, String> {
    let whole = if let Value::Number(number) = value { number.as_i64() } else { None };
    let decimals = whole.and_then(|it| u32::try_from(it).ok()).filter(|it| *it <= DECIMALS_MAX);
    decimals.ok_or_else(|| format!("the decimals are a whole number from 0 to {DECIMALS_MAX}"))
}

/// Reads the third argument.
pub(super) fn mode(value: &Value) -> Result<RoundingMode, String> {
    let name = if let Value::Text(name) = value { &**name } else { "" };
    let found = MODES.iter().find(|(known, _)| *known == name).map(|(_, mode)| *mode);
    found.ok_or_else(|| {
        format!("the rounding mode is one of \"{}\"", MODES.map(|(name, _)| name).join("\", \""))
    })
}

/// The decimals and the mode in the arguments after the number.
pub(super) fn options(
    args: &[Value],
    usual: RoundingMode,
    run: &mut Run<'_>,
) -> Result<(u32, RoundingMode), Stop> {
    let decimals = args.first().map_or(Ok(0), decimals).map_err(Stop::Failed)?;
    run.spend(2 * decimals as usize)?;
    Ok((decimals, args.get(1).map_or(Ok(usual), mode).map_err(Stop::Failed)?))
}
