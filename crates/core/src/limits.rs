//! All limits of the core. The server may set lower ones, never higher ones.

/// Most branches in one transaction.
pub const BRANCHES_MAX: usize = 64;
/// Longest gid, branch name, resource name, in bytes.
pub const NAME_BYTES_MAX: usize = 64;
/// Longest cluster name, in bytes; it is part of every branch id.
pub const CLUSTER_BYTES_MAX: usize = 16;
/// Longest branch id, in bytes: the gtrid of XA holds no more.
pub const BRANCH_ID_BYTES_MAX: usize = 64;
/// Longest text of a reason or of a participant's answer that is kept, in bytes.
pub const REASON_BYTES_MAX: usize = 1024;
/// Longest key of a shard, in bytes.
pub const KEY_BYTES_MAX: usize = 256;
/// Longest byte value of a shard, in bytes.
pub const VALUE_BYTES_MAX: usize = 64 * 1024;
/// Most bytes of JSON for the operations of one branch on a shard, and for the values that they
/// read. This is a request or an answer of 1 MiB without its other fields. One byte of a value
/// takes up to four bytes of JSON, so 240 KiB of values always fit.
pub const KEYS_JSON_BYTES_MAX: usize = 1024 * 1024 - 32 * 1024;
/// Most keys that the scans of one branch examine. The shard does nothing else meanwhile.
pub const SCAN_KEYS_MAX: usize = 100_000;
/// Most keys that the scans of one branch return.
pub const SCAN_ROWS_MAX: usize = 10_000;
/// Most bytes of a step's output.
pub const OUTPUT_BYTES_MAX: usize = 64 * 1024;

// `hf1_` + cluster + `_` + epoch (7 digits of base 36) + `_` + number (13) + `_` + index (2).
const _: () = assert!(4 + CLUSTER_BYTES_MAX + 1 + 7 + 1 + 13 + 1 + 2 <= BRANCH_ID_BYTES_MAX);

/// Most items of a branch with `for_each`.
pub const ITEMS_MAX: usize = 2_000;
/// Most items of one branch that are called at once.
pub const ITEMS_AT_ONCE_MAX: u16 = 64;
/// Longest list of items, and longest list of their outputs, in bytes of JSON.
pub const ITEM_LIST_BYTES_MAX: usize = 1024 * 1024;
