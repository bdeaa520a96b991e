package dev.handfast.spring;

import dev.handfast.spring.HandfastTransactionManager.Scope;
import java.util.function.UnaryOperator;
import org.hibernate.SessionEventListener;

/**
 * Puts a session's transaction, or none, on the thread while the session takes a connection. The
 * DataSource would otherwise give it the connection of whichever method runs there.
 */
@SuppressWarnings("serial") // Hibernate's listeners are Serializable, but are never serialized.
final class SessionScope implements SessionEventListener {
  // Not a field: two threads that load at once must not get each other's transactions.
  private static final ThreadLocal<Frame> FRAMES = new ThreadLocal<>();

  private record Frame(SessionScope owner, Scope displaced, Frame outer) {}

  private final HandfastTransactionManager manager;
  private final UnaryOperator<Scope> chooser;

  /** The chooser maps the thread's scope to the session's. Both may be null. */
  SessionScope(HandfastTransactionManager manager, UnaryOperator<Scope> chooser) {
    this.manager = manager;
    this.chooser = chooser;
  }

  private void enter() {
    Scope displaced = manager.swap(chooser.apply(manager.scope()));
    FRAMES.set(new Frame(this, displaced, FRAMES.get()));
  }

  private void leave() {
    Frame frame = FRAMES.get();
    if (frame != null && frame.owner == this) {
      manager.swap(frame.displaced);
      FRAMES.set(frame.outer);
    }
  }

  @Override
  public void jdbcConnectionAcquisitionStart() {
    enter();
  }

  @Override
  public void jdbcConnectionAcquisitionEnd() {
    leave();
  }

  /** A lazy proxy connects only for its first statement. */
  @Override
  public void jdbcPrepareStatementStart() {
    enter();
  }

  @Override
  public void jdbcPrepareStatementEnd() {
    leave();
  }
}
