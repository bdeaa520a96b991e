// Made by sdks/generate.py from crates/wire/src/limits.rs. Do not edit.
package dev.handfast.internal;

/** The node's limits for a request. */
public final class NodeLimits {
  /** The most bytes of a gid, and of the name of a saga, a signal, a resource or a label. */
  public static final int NAME_BYTES_MAX = 64;

  /** The most bytes of a row of the outbox table. */
  public static final int REQUEST_BYTES_MAX = 1048576;

  /** The most bytes of an input, as JSON without white space. */
  public static final int INPUT_BYTES_MAX = 524288;

  /** The most bytes of a signal's data, as JSON without white space. */
  public static final int SIGNAL_DATA_BYTES_MAX = 65536;

  /** The deepest nesting of lists and objects, with the request itself. */
  public static final int DEPTH_MAX = 127;

  /** The most bytes of a cancellation's reason. A longer one is shortened. */
  public static final int REASON_BYTES_MAX = 1024;

  /** The most labels of a transaction. */
  public static final int LABELS_MAX = 8;

  /** The most bytes of a label's text. */
  public static final int LABEL_BYTES_MAX = 256;

  /** The most bytes of an order key, and of a message's type or subject. */
  public static final int KEY_BYTES_MAX = 256;

  /** The longest delay, in milliseconds. */
  public static final long DELAY_MS_MAX = 31622400000L;

  private NodeLimits() {}
}
