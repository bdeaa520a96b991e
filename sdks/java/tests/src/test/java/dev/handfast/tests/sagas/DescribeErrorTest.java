package dev.handfast.tests.sagas;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.OnExhausted;
import dev.handfast.PausedException;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.saga.Worker;
import dev.handfast.service.ErrorDescriber;
import dev.handfast.service.Handler;
import dev.handfast.service.Service;
import java.io.InputStream;
import java.sql.SQLException;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;

/** With a describer, no text of an exception or of its causes leaves the process. */
class DescribeErrorTest extends WorkerTestBase {
  private static final String STREET = "12 Elm Street";

  /** Each with the text that the node must get. */
  static Stream<Arguments> describers() {
    ErrorDescriber works = thrown -> "state " + ((SQLException) thrown.getCause()).getSQLState();
    ErrorDescriber returnsNull = thrown -> null;
    ErrorDescriber fails =
        thrown -> {
          throw new AssertionError(thrown);
        };
    return Stream.of(
        Arguments.of(works, "state 23505"),
        Arguments.of(returnsNull, "IllegalStateException"),
        Arguments.of(fails, "IllegalStateException"));
  }

  private static <T> T fail(Object call) {
    throw new IllegalStateException(STREET, new SQLException(STREET, "23505"));
  }

  @ParameterizedTest
  @MethodSource("describers")
  void aWorkerSendsOnlyTheDescription(ErrorDescriber describer, String text) {
    saga.onExhausted(OnExhausted.PAUSE)
        .external("save", String.class, DescribeErrorTest::fail)
        .with(step -> easy(once(step)));
    try (Worker _ = Worker.of(hf, saga).describeError(describer).start()) {
      assertThrows(PausedException.class, () -> submit().await());
    }
    var run = Internals.get().send(hf, "GET", "/v1/transactions/" + name, null);
    assertDescribed(Json.write(run.map()), text);
  }

  @ParameterizedTest
  @MethodSource("describers")
  void aRouteSendsOnlyTheDescription(ErrorDescriber describer, String text) {
    Service service = Service.unsigned().describeError(describer).withBodyBytesMax(10);
    var headers =
        Map.of("Handfast-Transaction", name, "Handfast-Branch", "a", "Handfast-Call", "do");
    var request = new Handler.Request("POST", "/", headers::get, InputStream.nullInputStream());
    byte[] body = service.withoutBarrier(DescribeErrorTest::fail).handle(request).body();
    assertDescribed(new String(body, UTF_8), text);
  }

  private static void assertDescribed(String sent, String text) {
    assertFalse(sent.contains(STREET), sent);
    assertTrue(sent.contains(text), sent);
  }
}
