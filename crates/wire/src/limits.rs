//! The node's limits for a request, which clients check before a commit. `sdks/generate.py` copies
//! them to the other SDKs.

/// The most bytes of a gid, and of the name of a saga, a signal, a resource or a label.
pub const NAME_BYTES_MAX: usize = 64;
/// The most bytes of a row of the outbox table.
pub const REQUEST_BYTES_MAX: usize = 1024 * 1024;
/// The most bytes of an input, as JSON without white space.
pub const INPUT_BYTES_MAX: usize = 512 * 1024;
/// The most bytes of a signal's data, as JSON without white space.
pub const SIGNAL_DATA_BYTES_MAX: usize = 64 * 1024;
/// The deepest nesting of lists and objects, with the request itself.
pub const DEPTH_MAX: usize = 127;
/// The most bytes of a cancellation's reason. A longer one is shortened.
pub const REASON_BYTES_MAX: usize = 1024;
/// The most labels of a transaction.
pub const LABELS_MAX: usize = 8;
/// The most bytes of a label's text.
pub const LABEL_BYTES_MAX: usize = 256;
/// The most bytes of an order key, and of a message's type or subject.
pub const KEY_BYTES_MAX: usize = 256;
/// The longest delay, in milliseconds.
pub const DELAY_MS_MAX: u64 = 366 * 24 * 3_600_000;
