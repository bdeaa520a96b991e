package dev.handfast.tests;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.Handfast;
import dev.handfast.ProblemException;
import dev.handfast.lock.LockRequest;
import dev.handfast.lock.Locks;
import java.time.Duration;
import org.junit.jupiter.api.Test;

/** The rest of a wait is rounded up to whole milliseconds, so that no wait ends early. */
class WaitRoundingTest {
  private static final String HELD =
      """
      {"type": "about:blank", "status": 409, "code": "lock_held", "title": "Held"}
      """;

  @Test
  void theNodeIsAskedToWaitForALockAsLongAsTheCallerSays() {
    try (FakeService node = new FakeService()) {
      node.rule = (exchange, request) -> FakeService.respond(exchange, 409, HELD);
      Locks locks = new Locks(Handfast.builder(node.url()).build());
      LockRequest lock = LockRequest.of("a").waitAtMost(Duration.ofMillis(100));
      String wholeWait = "\"wait_ms\":100";
      // A thread that is paused before it sends has rightly less time left, so it asks again.
      while (node.bodiesWith(wholeWait).isEmpty() && node.requests.size() < 100) {
        var held = assertThrows(ProblemException.class, () -> locks.acquire(lock));
        assertEquals("lock_held", held.code());
      }
      assertFalse(node.bodiesWith(wholeWait).isEmpty(), node.requests.get(0).body());
    }
  }
}
