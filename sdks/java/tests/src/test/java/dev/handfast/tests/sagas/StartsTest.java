package dev.handfast.tests.sagas;

import static dev.handfast.tests.sagas.Stage.NODE;
import static dev.handfast.tests.sagas.WorkerTestBase.assertHas;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.AbortedException;
import dev.handfast.Block;
import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Handfast;
import dev.handfast.Outbox;
import dev.handfast.ProblemException;
import dev.handfast.Request;
import dev.handfast.RunFilter;
import dev.handfast.SagaRun;
import dev.handfast.Template;
import dev.handfast.saga.Saga;
import dev.handfast.saga.SagaHandler;
import dev.handfast.saga.Worker;
import dev.handfast.service.Database;
import dev.handfast.test.HandfastNode;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Sagas that start with a commit, and definitions that change in development. */
class StartsTest {
  record Booking(String note, long number) {}

  private static final Booking INPUT = new Booking("{{input.x}} \\ {", 1234567890123456789L);

  private final String name = Stage.newName();
  private final String parent = name + "-parent";
  private final Handfast hf = NODE.start().client();
  private final Saga<Booking> booking = Saga.of(name, 1, Booking.class);
  private final List<Booking> seen = new CopyOnWriteArrayList<>();

  private Worker serve() {
    booking.external("book", call -> seen.add(call.input()));
    return NODE.worker(booking);
  }

  private void assertRanOnce(String gid) {
    assertEquals("committed", NODE.settle(parent));
    assertEquals("committed", NODE.settle(gid));
    booking.run(hf, gid, INPUT);
    assertEquals(List.of(INPUT), seen);
  }

  private void assertNoRun() {
    assertEquals(
        404,
        assertThrows(ProblemException.class, () -> hf.await(name, Duration.ofMinutes(1))).status());
  }

  @Test
  void anOutboxStartsTheRunWithItsLiteralInput() throws SQLException {
    var outbox = new Outbox(hf, Database.of(Stage.postgres().pool()), "shop", Call.of("POST /ask"));
    Worker worker = serve();
    try (worker) {
      outbox.run(
          Request.of(parent),
          (db, tx) -> booking.start(tx, name, INPUT, Map.of("desk", "{{gid}}")));
      assertRanOnce(name);
      assertTrue(
          hf.listRuns(RunFilter.create().saga(name).label("desk", "{{gid}}")).iterator().hasNext());
    }
  }

  @Test
  void aFailedStartAbortsAndItsGidKeepsThatAnswer() {
    serve().close();
    Block block =
        tx -> {
          booking.start(tx, name, INPUT);
          assertThrows(IllegalArgumentException.class, () -> tx.startSaga(SagaRun.of(name)));
        };
    for (String text : List.of("needs a gid", "earlier answer", "Handfast.retry")) {
      assertHas(
          assertThrows(AbortedException.class, () -> hf.transaction(Request.of(parent), block)),
          text);
    }
    assertEquals("aborted", NODE.settle(parent));
    assertNoRun();
  }

  @Test
  void oneSagaStartsTheNext() {
    var first = Saga.of(parent, 1, Booking.class);
    first.add(
        Branch.start(
            "next",
            SagaRun.of(name).gid(Template.of("next-{{gid}}")).input(Template.of("{{input}}"))));
    Saga.apply(hf, first.definition());
    Worker worker = serve();
    try (worker) {
      first.run(hf, parent, INPUT);
      assertRanOnce("next-" + parent);
    }
  }

  @Test
  void theClientsOwnStartInABlockNeedsOutsideTransaction() {
    Worker worker = serve();
    Block block =
        tx -> {
          var refusal =
              assertThrows(IllegalStateException.class, () -> booking.start(hf, name, INPUT));
          assertHas(refusal, "tx.startSaga", "withCommit", "outsideTransaction");
          assertNoRun();
          hf.outsideTransaction(() -> booking.start(hf, name, INPUT));
          assertThrows(IllegalStateException.class, () -> booking.run(hf, name, INPUT));
        };
    try (worker) {
      hf.transaction(Request.of(parent), block);
      assertRanOnce(name);
    }
  }

  @Test
  void onlyANodeForDevelopmentReplacesAVersion(@TempDir Path directory) throws IOException {
    register(hf, 1);
    assertHas(assertThrows(ProblemException.class, () -> register(hf, 2)), "serve --dev");
    String binary = System.getenv().getOrDefault("HANDFAST_BINARY", "handfast");
    Path script =
        Files.writeString(directory.resolve("dev"), "#!/bin/sh\nexec \"$NODE\" \"$@\" --dev\n");
    assertTrue(script.toFile().setExecutable(true));
    try (var dev = HandfastNode.builder().binary(script).env("NODE", binary).build()) {
      register(dev.client(), 1);
      assertTrue(logOf(() -> register(dev.client(), 2)).contains("(replaced)"));
    }
  }

  private void register(Handfast client, int seconds) {
    var saga = Saga.of(name, 1, "shop", Booking.class);
    saga.add(Branch.waiting("pause").delay(Duration.ofSeconds(seconds)));
    SagaHandler.of(Stage.SERVICE, saga).register(client);
  }

  /** The warnings that name this test's saga. */
  private String logOf(Runnable work) {
    var text = new StringBuffer();
    Logger log = Logger.getLogger("dev.handfast");
    Level level = log.getLevel();
    log.setLevel(Level.WARNING);
    log.setFilter(
        entry -> {
          text.append(entry.getMessage().contains(name) ? entry.getMessage() : "");
          return false;
        });
    try {
      work.run();
    } finally {
      log.setFilter(null);
      log.setLevel(level);
    }
    return text.toString();
  }
}
