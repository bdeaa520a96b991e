package dev.handfast;

/** The state in which a stream must be for an append to succeed. */
public final class Expect {
  /** The stream has no events. */
  public static final Expect NONE = new Expect("none");

  /** The stream has events. */
  public static final Expect EXISTS = new Expect("exists");

  /** Any state will do. */
  public static final Expect ANY = new Expect("any");

  final Object value;

  private Expect(Object value) {
    this.value = value;
  }

  /** The stream's last event has this version. With 0, the stream has no events. */
  public static Expect version(long last) {
    if (last < 0) {
      throw new IllegalArgumentException("a version cannot be negative");
    }
    return new Expect(last);
  }

  @Override
  public String toString() {
    return value.toString();
  }
}
