package dev.handfast;

import dev.handfast.internal.Interrupts;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.LocalTransaction;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;

/**
 * One consistent snapshot of PostgreSQL databases and the event store, which you read through your
 * own connections. Use it in one thread, and close it soon: a resource has at most 2 cuts.
 */
public final class Cut implements AutoCloseable {
  private final Transport transport;
  private final JsonObject cut;
  private final List<LocalTransaction> joined = new ArrayList<>();
  private boolean isClosed;

  Cut(Transport transport, List<String> resources) {
    this.transport = transport;
    NodeRequest request =
        NodeRequest.of("POST", "/v1/cuts", Map.of(Wire.TakeCut.RESOURCES, resources));
    // A cut changes no data, so without its response it has failed, as a GET has.
    this.cut =
        NodeCalls.decode(transport.sendOrFailFast(request.nodeTime(Request.DEFAULT_VOTES)), "GET");
  }

  /** Borrows a connection that reads the cut, until the cut is closed. */
  public Connection join(String resource, DataSource pool) throws SQLException {
    List<String> begin = at(resource).texts(Wire.CutResource.BEGIN);
    if (begin.isEmpty()) {
      throw new IllegalArgumentException("`" + resource + "` is no database: use `position`");
    }
    LocalTransaction local = LocalTransaction.begin(pool);
    try {
      enter(local, begin);
    } catch (SQLException | RuntimeException e) {
      local.close();
      throw e;
    }
    joined.add(local);
    local.guard().addOpening(() -> enter(local, begin));
    return local.guard().handle();
  }

  private static void enter(LocalTransaction local, List<String> begin) throws SQLException {
    for (String statement : begin) {
      // The driver sends its own BEGIN.
      local.sql().execute(statement.replaceFirst("^BEGIN ", "SET TRANSACTION "));
    }
  }

  /** The position of the last event in the cut, or 0. The cut must include {@code events}. */
  public long position() {
    return at("events").number(Wire.CutResource.POSITION);
  }

  private JsonObject at(String resource) {
    JsonObject found = cut.object(Wire.Cut.RESOURCES).object(resource);
    if (isClosed) {
      throw new IllegalStateException("the cut is closed");
    } else if (found == null) {
      throw new IllegalArgumentException("`" + resource + "` is not in the cut: name it in `cut`");
    }
    return found;
  }

  /** Returns the connections, and releases the cut. If no node responds, the cut expires. */
  @Override
  public void close() {
    if (isClosed) {
      return;
    }
    isClosed = true;
    joined.forEach(LocalTransaction::close);
    String path = "/v1/cuts/" + Transport.escape(cut.text(Wire.Cut.ID));
    NodeRequest release = NodeRequest.of("DELETE", path, null).timeout(Transport.ONE_ROUND);
    Interrupts.deferred(() -> transport.send(release));
  }
}
