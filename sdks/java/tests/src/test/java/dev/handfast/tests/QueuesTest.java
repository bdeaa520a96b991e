package dev.handfast.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Handfast;
import dev.handfast.Request;
import dev.handfast.RunFilter;
import dev.handfast.RunSummary;
import dev.handfast.SagaRun;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.saga.Saga;
import dev.handfast.test.HandfastNode;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.stream.StreamSupport;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class QueuesTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  @Test
  void aQueuedRunIsListedAndCancelled() {
    Handfast hf = node.client();
    Saga.apply(
        hf,
        """
        {"name": "booking", "version": 1, "deadline": "1h", "locks": ["seat/A1"],
         "branches": [{"name": "paid", "kind": "wait", "signal": "payment"}]}
        """);
    hf.startSaga(SagaRun.of("booking").gid("ann"));
    hf.transaction(Request.of("save"), tx -> tx.startSaga(SagaRun.of("booking").gid("bob")));
    node.settle("save");

    List<RunSummary> runs = listed(RunFilter.create().state("queued"));
    assertEquals(List.of("bob"), runs.stream().map(RunSummary::gid).toList());
    RunSummary.Queued queued = runs.get(0).queued().orElseThrow();
    assertEquals(List.of("seat/A1"), queued.locks());
    assertTrue(queued.since().isAfter(Instant.EPOCH));
    assertTrue(listed(RunFilter.create().prefix("ann")).get(0).queued().isEmpty());

    var unknown =
        assertThrows(UnknownOutcomeException.class, () -> hf.await("bob", Duration.ofMillis(1)));
    assertTrue(unknown.getMessage().contains("it is queued for `seat/A1`"), unknown.getMessage());

    hf.cancel("bob", "she has called");
    assertEquals("aborted", node.settle("bob"));
  }

  private static List<RunSummary> listed(RunFilter filter) {
    return StreamSupport.stream(node.client().listRuns(filter).spliterator(), false).toList();
  }
}
