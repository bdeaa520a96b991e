//! Exact numbers. They are fractions, so that no operation rounds.

use std::cmp::Ordering;

use num_bigint::{BigInt, Sign};
use num_integer::Integer;

use super::rounding::RoundingMode;

/// The most digits before or after the point. Every 64-bit float is within it.
const DIGITS_MAX: u32 = 400;
/// The most bits of a numerator or denominator: enough for all digits on both sides of the point.
const BITS_MAX: u64 = 2700;

/// Why a number cannot be used.
pub(super) const TOO_LONG: &str = "a number has too many digits";

/// A fraction in lowest terms, with a denominator above 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Number {
    over: BigInt,
    under: BigInt,
}

impl Number {
    pub(crate) fn whole(number: impl Into<BigInt>) -> Self {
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

    pub(super) fn absolute(&self) -> Self {
        Self { over: self.over.magnitude().clone().into(), under: self.under.clone() }
    }

    /// With at most so many decimals.
    pub(super) fn rounded(&self, decimals: u32, mode: RoundingMode) -> Result<Self, &'static str> {
        Self::of(self.scaled(decimals, mode), BigInt::from(10).pow(decimals))
    }

    /// Its digits, with exactly so many decimals.
    pub(super) fn fixed_text(&self, decimals: u32, mode: RoundingMode) -> String {
        with_point(&self.scaled(decimals, mode), decimals as usize)
    }

    /// The whole number of its smallest units, such as cents for two decimals.
    fn scaled(&self, decimals: u32, mode: RoundingMode) -> BigInt {
        let under = self.under.magnitude();
        let scaled = &self.over * BigInt::from(10).pow(decimals);
        let (units, rest) = scaled.magnitude().div_rem(under);
        let (is_negative, to_half) = (scaled.sign() == Sign::Minus, (&rest * 2_u32).cmp(under));
        let goes_away_from_zero = match mode {
            _ if rest.bits() == 0 => false,
            RoundingMode::HalfUp => to_half.is_ge(),
            RoundingMode::HalfDown => to_half.is_gt(),
            RoundingMode::HalfEven => to_half.is_gt() || to_half.is_eq() && units.is_odd(),
            RoundingMode::Up => true,
            RoundingMode::Down => false,
            RoundingMode::Floor => is_negative,
            RoundingMode::Ceiling => !is_negative,
        };
        BigInt::from_biguint(scaled.sign(), units + u32::from(goes_away_from_zero))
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
        // There is at least one place, so the zeros of the whole part stay.
        let text = with_point(&scaled, places as usize);
        Some(text.trim_end_matches('0').trim_end_matches('.').into())
    }
}

/// The digits of a whole number, with a point before the last `places` of them.
fn with_point(scaled: &BigInt, places: usize) -> String {
    let digits = format!("{:0>1$}", scaled.magnitude().to_string(), places + 1);
    let (before, after) = digits.split_at(digits.len() - places);
    let sign = if scaled.sign() == Sign::Minus { "-" } else { "" };
    [sign, before, if places == 0 { "" } else { "." }, after].concat()
}
