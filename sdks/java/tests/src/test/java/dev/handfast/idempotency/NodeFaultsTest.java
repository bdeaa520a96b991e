package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import dev.handfast.Handfast;
import dev.handfast.test.HandfastNode;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Keys while their node is killed. */
@Timeout(120)
class NodeFaultsTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  private static Keys.Admission begin(Handfast client, KeyRule rule, String key) {
    var head =
        new RequestHead(
            "POST", "", "/pay", "", name -> name.equals(rule.keyHeader) ? List.of(key) : List.of());
    return new Keys(client, "shop", List.of()).begin(rule, head, new byte[0]);
  }

  @Test
  void aResponseIsStoredOnceTheNodeIsBackAndNothingBeginsMeanwhile() {
    Handfast impatient = Handfast.builder(node.url()).timeout(Duration.ZERO).build();
    KeyRule rule = KeyRule.all().waitAtMost(Duration.ofMinutes(1));
    KeyRun run = ((Keys.Admitted) begin(impatient, rule, "first")).run();
    node.kill();
    byte[] body = {(byte) 0xFF, 0};
    assertEquals(KeyRun.Storage.NODE_AWAY, run.complete(new Reply(201, Map.of(), body)));
    assertEquals(503, ((Reply) begin(impatient, rule, "second")).status());
    assertNull(((Keys.Admitted) begin(impatient, rule.runWithoutStore(), "second")).run());
    node.restart();
    Reply replay = (Reply) begin(node.client(), rule, "first");
    assertEquals(201, replay.status(), new String(replay.body(), UTF_8));
    assertArrayEquals(body, replay.body());
  }
}
