// Made by sdks/generate.py from crates/wire/src/limits.rs. Do not edit.

/** The most bytes of a gid, and of the name of a saga, a signal, a resource or a label. */
export const NAME_BYTES_MAX = 64;

/** The most bytes of a row of the outbox table. */
export const REQUEST_BYTES_MAX = 1048576;

/** The most bytes of an input, as JSON without white space. */
export const INPUT_BYTES_MAX = 524288;

/** The most bytes of a signal's data, as JSON without white space. */
export const SIGNAL_DATA_BYTES_MAX = 65536;

/** The deepest nesting of lists and objects, with the request itself. */
export const DEPTH_MAX = 127;

/** The most bytes of a cancellation's reason. A longer one is shortened. */
export const REASON_BYTES_MAX = 1024;

/** The most labels of a transaction. */
export const LABELS_MAX = 8;

/** The most bytes of a label's text. */
export const LABEL_BYTES_MAX = 256;

/** The most bytes of an order key, and of a message's type or subject. */
export const KEY_BYTES_MAX = 256;

/** The longest delay, in milliseconds. */
export const DELAY_MS_MAX = 31622400000;
