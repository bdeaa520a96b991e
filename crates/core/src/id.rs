//! Names and ids. Each is its own type, checked where it is made.

use core::{cmp::Ordering, fmt};

use serde::{
    Deserialize, Serialize,
    de::{Error, Unexpected, Visitor},
};

use crate::limits::{BRANCHES_MAX, CLUSTER_BYTES_MAX, NAME_BYTES_MAX};

/// Why a name was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadName {
    /// It is empty.
    Empty,
    /// It is longer than this many bytes.
    TooLong(usize),
    /// It holds a character that is not allowed.
    Character(char),
}

impl fmt::Display for BadName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("it is empty"),
            Self::TooLong(max) => write!(f, "it is longer than {max} bytes"),
            Self::Character(c) => {
                write!(f, "it holds {c:?}; allowed are letters, digits and . _ - :")
            }
        }
    }
}

/// Checks a gid, branch name or resource name: 1 to 64 bytes of letters, digits and `. _ - :`.
///
/// # Errors
/// Says what is wrong with the name; nothing has happened.
pub fn check_name(name: &str) -> Result<(), BadName> {
    if name.is_empty() {
        return Err(BadName::Empty);
    }
    if name.len() > NAME_BYTES_MAX {
        return Err(BadName::TooLong(NAME_BYTES_MAX));
    }
    match name.chars().find(|c| !(c.is_ascii_alphanumeric() || "._-:".contains(*c))) {
        Some(c) => Err(BadName::Character(c)),
        None => Ok(()),
    }
}

/// Identifies a request that waits for an answer. The runtime assigns it; it is unique in one run
/// of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Identifies one run of a transaction. It is never reused, not even after a crash.
///
/// The caller chooses the gid, and the node chooses the run id. Branches in databases are named by
/// the run id. If a node dies before the decision, the gid may run again, under a new epoch and
/// number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RunId {
    /// The number of starts of the node. It is durable before the first run of the epoch.
    pub epoch: u32,
    /// Counts the runs within the epoch.
    pub number: u64,
}

impl RunId {
    /// Run numbers that the runtime reserves for each transaction. The first run gets a multiple of
    /// this; the following numbers are for [repeated runs](Self::again). Branch ids contain the
    /// number in base 36, so its last digit counts the repetitions.
    pub const RESERVED: u64 = 36;

    /// The id of the next run of the same transaction; `None` if there is none left.
    pub fn again(self) -> Option<Self> {
        let number = self.number.checked_add(1)?;
        (number % Self::RESERVED != 0).then_some(Self { number, ..self })
    }
}

/// The name of a branch at its participant: cluster, run, and place in the transaction.
///
/// Its text, `hf1_<cluster>_<epoch>_<number>_<index>` with base-36 numbers, is the gid of
/// `PREPARE TRANSACTION` and the gtrid of XA: ASCII, 64 bytes at most.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BranchId {
    /// The cluster of nodes that owns the branch. Other clusters never touch it.
    pub cluster: Cluster,
    /// The run of the transaction.
    pub run: RunId,
    /// The branch's index in the transaction, from 0.
    pub index: u8,
}

impl BranchId {
    /// Every branch id of Handfast starts with this.
    pub const PREFIX: &str = "hf1_";

    /// Reads the text form; `None` for any text that is not a branch id of Handfast.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix(Self::PREFIX)?.split('_');
        let cluster = Cluster::new(parts.next()?).ok()?;
        let epoch = u32::try_from(base36(parts.next()?)?).ok()?;
        let number = base36(parts.next()?)?;
        let index = u8::try_from(base36(parts.next()?)?).ok()?;
        let whole = parts.next().is_none() && usize::from(index) < BRANCHES_MAX;
        whole.then_some(Self { cluster, run: RunId { epoch, number }, index })
    }
}

impl fmt::Display for BranchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // From its end, and in one piece: every call writes one, and each piece may grow a string.
        let mut text = [b'_'; 64];
        let mut at = text.len();
        for number in [self.index.into(), self.run.number, self.run.epoch.into()] {
            at = write_base36(&mut text[..at], number) - 1;
        }
        for name in [self.cluster.as_str(), Self::PREFIX] {
            at -= name.len();
            text[at..at + name.len()].copy_from_slice(name.as_bytes());
        }
        f.write_str(core::str::from_utf8(&text[at..]).expect("all of it is ASCII"))
    }
}

impl Serialize for BranchId {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for BranchId {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(Text("a branch id", Self::parse))
    }
}

/// The name of a cluster: 1 to 16 characters of `a-z 0-9 -`. It is set once, when the data
/// directory is created.
///
/// Every branch id contains one, so it is stored inline: its bytes, padded with zeros. No name
/// contains a zero.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Cluster([u8; CLUSTER_BYTES_MAX]);

impl Cluster {
    /// Checks and wraps a name.
    ///
    /// # Errors
    /// Says what is wrong with the name; nothing has happened.
    pub fn new(name: &str) -> Result<Self, BadName> {
        if name.is_empty() {
            return Err(BadName::Empty);
        }
        if name.len() > CLUSTER_BYTES_MAX {
            return Err(BadName::TooLong(CLUSTER_BYTES_MAX));
        }
        let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        match name.chars().find(|c| !allowed(*c)) {
            Some(c) => Err(BadName::Character(c)),
            None => {
                let mut bytes = [0; CLUSTER_BYTES_MAX];
                bytes[..name.len()].copy_from_slice(name.as_bytes());
                Ok(Self(bytes))
            }
        }
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        let length = self.0.iter().position(|byte| *byte == 0).unwrap_or(CLUSTER_BYTES_MAX);
        core::str::from_utf8(&self.0[..length]).expect("all of it is ASCII")
    }
}

impl Ord for Cluster {
    /// Orders names like their texts. The bytes are compared as one big-endian number.
    fn cmp(&self, other: &Self) -> Ordering {
        u128::from_be_bytes(self.0).cmp(&u128::from_be_bytes(other.0))
    }
}

impl PartialOrd for Cluster {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Cluster").field(&self.as_str()).finish()
    }
}

impl Serialize for Cluster {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Cluster {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(Text("a cluster's name", |text| Self::new(text).ok()))
    }
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Deserializes from a string without copying it first. Holds the expected type, for errors, and
/// the parser.
struct Text<T>(&'static str, fn(&str) -> Option<T>);

impl<T> Visitor<'_> for Text<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        (self.1)(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
    }
}

/// Accepts only the canonical spelling: `01` and `1` must not name the same branch.
fn base36(text: &str) -> Option<u64> {
    let valid =
        !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit() || b.is_ascii_lowercase());
    let is_canonical = valid && (text == "0" || !text.starts_with('0'));
    if is_canonical { u64::from_str_radix(text, 36).ok() } else { None }
}

/// Writes a number at the end of `digits`, and returns where it begins.
fn write_base36(digits: &mut [u8], mut number: u64) -> usize {
    let mut at = digits.len();
    loop {
        at -= 1;
        digits[at] = b"0123456789abcdefghijklmnopqrstuvwxyz"[(number % 36) as usize];
        number /= 36;
        if number == 0 {
            return at;
        }
    }
}
