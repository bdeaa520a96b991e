//! Exact numbers. They are fractions, so that no operation rounds.

use std::cmp::Ordering;

use num_bigint::{BigInt, Sign};
use num_integer::Integer;

/// The most digits before or after the point. Every 64-bit float is within it.
const DIGITS_MAX: u32 = 400;
/// The most bits of a numerator or denominator: enough for all digits on both sides of the point.
const BITS_MAX: u64 = 2700;

/// Why a number cannot be used.
pub(super) const TOO_LONG: &str = "a number has too many digits";

/// A fraction in lowest terms, with a denominator above 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Number {
    over: BigInt,
    under: BigInt,
}

impl Number {
    pub(super) fn whole(number: impl Into<BigInt>) -> Self {
        Self { over: number.into(), under: 1.into() }
    }

    /// Reads digits with an optional sign, point and exponent. `None` if it is no such text, or has
    /// too many digits.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = digits.strip_prefix(['-', '+']).unwrap_or(digits);
        let (before, after) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let is_good = |part: &str| {
            part.len() <= DIGITS_MAX as usize && part.bytes().all(|byte| byte.is_ascii_digit())
        };
        if !is_good(before) || !is_good(after) {
            return None;
        }
        let over: BigInt = [before, after].concat().parse().ok()?;
        let over = if digits.starts_with('-') { -over } else { over };
        let shift = i32::from(exponent.parse::<i16>().ok()?) - i32::try_from(after.len()).ok()?;
        let power = Some(shift.unsigned_abs()).filter(|power| *power <= DIGITS_MAX)?;
        let power = BigInt::from(10).pow(power);
        if shift < 0 { Self::of(over, power) } else { Self::of(over * power, 1.into()) }.ok()
    }

    fn of(over: BigInt, under: BigInt) -> Result<Self, &'static str> {
        let (over, under) = match under.sign() {
            Sign::NoSign => return Err("it divides by zero"),
            Sign::Minus => (-over, -under),
            Sign::Plus => (over, under),
        };
        let common = if under.bits() == 1 { under.clone() } else { over.gcd(&under) };
        let number = Self { over: over / &common, under: under / common };
        if number.bits() > BITS_MAX { Err(TOO_LONG) } else { Ok(number) }
    }

    fn bits(&self) -> u64 {
        self.over.bits().max(self.under.bits())
    }

    /// The steps that calculating with it costs.
    pub(super) fn cost(&self) -> usize {
        usize::try_from(1 + self.bits() / 2).unwrap_or(usize::MAX)
    }

    pub(super) fn plus(&self, other: &Self) -> Result<Self, &'static str> {
        Self::of(&self.over * &other.under + &other.over * &self.under, &self.under * &other.under)
    }

    pub(super) fn minus(&self, other: &Self) -> Result<Self, &'static str> {
        self.plus(&other.negated())
    }

    pub(super) fn times(&self, other: &Self) -> Result<Self, &'static str> {
        Self::of(&self.over * &other.over, &self.under * &other.under)
    }

    pub(super) fn divided(&self, other: &Self) -> Result<Self, &'static str> {
        Self::of(&self.over * &other.under, &self.under * &other.over)
    }

    /// The remainder, which has the sign of `self`.
    pub(super) fn remainder(&self, other: &Self) -> Result<Self, &'static str> {
        self.minus(&self.divided(other)?.truncated().times(other)?)
    }

    pub(super) fn negated(&self) -> Self {
        Self { over: -&self.over, under: self.under.clone() }
    }

    /// Without what is after the point.
    pub(super) fn truncated(&self) -> Self {
        Self::whole(&self.over / &self.under)
    }

    /// The nearest whole number. A half is rounded away from zero.
    pub(super) fn rounded(&self) -> Self {
        let half = BigInt::from_biguint(self.over.sign(), self.under.magnitude().clone());
        Self::whole((&self.over * 2 + half) / (&self.under * 2))
    }

    /// The number, if it is whole and fits.
    pub(super) fn as_i64(&self) -> Option<i64> {
        i64::try_from(&self.over).ok().filter(|_| self.under.bits() == 1)
    }

    pub(super) fn compare(&self, other: &Self) -> Ordering {
        (&self.over * &other.under).cmp(&(&other.over * &self.under))
    }

    /// Its digits, without an exponent; `None` if they do not end, as those of a third.
    pub(super) fn text(&self) -> Option<String> {
        // A denominator that has only the factors 2 and 5 has fewer of each than it has bits.
        let places = u32::try_from(self.under.bits()).ok()?;
        let (scaled, rest) = (&self.over * BigInt::from(10).pow(places)).div_rem(&self.under);
        if rest.sign() != Sign::NoSign {
            return None;
        }
        let places = places as usize;
        let digits = format!("{:0>1$}", scaled.magnitude().to_string(), places + 1);
        let (before, after) = digits.split_at(digits.len() - places);
        let sign = if scaled.sign() == Sign::Minus { "-" } else { "" };
        Some(match after.trim_end_matches('0') {
            "" => format!("{sign}{before}"),
            after => format!("{sign}{before}.{after}"),
        })
    }
}
