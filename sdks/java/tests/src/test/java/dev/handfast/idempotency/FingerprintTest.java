package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.Handfast;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Requests and rules without a server. The Spring Boot starter's tests run the filter. */
class FingerprintTest {
  private static RequestHead head(Map<String, String> headers) {
    return new RequestHead(
        "POST", "", "/p", "", name -> Stream.ofNullable(headers.get(name)).toList());
  }

  private static Map<String, String> parts(KeyRule rule, String type, String body) {
    return Fingerprint.of(rule, head(Map.of("content-type", type)), body.getBytes(UTF_8)).parts();
  }

  @Test
  void theDigestsAreThoseOfThePythonSdk() {
    String json = "application/json";
    String body = "{\"é\":[1.50,-0,1e3,true,null,\"x\"],\"a\":2,\"a\":{}}";
    assertEquals(
        "hf1-sha256:OAbW2YoIqigcYZHGoNMcjglThfRLuMdFr0yr_wipgaM",
        parts(KeyRule.all(), json, body).get("body"));
    assertEquals(
        "hf1-sha256:D2pFiRuMmmuIDvUpTMqaLt-qCZiUouW3bqeRdUepk_8",
        parts(KeyRule.all().fields("/a/1"), json, "{\"a\":[1,2]}").get("body /a/1"));
    assertEquals(
        "hf1-sha256:Ckb87m7iIN5NqTBWSkYl0oTJla-TLGy0dr34mo57Xlc",
        parts(KeyRule.all(), json, "{").get("body"));
    assertEquals(
        "hf1-sha256:Qg1U_ms6WhNaNIyRs3gGa1HV_HhZw25NTQmS-xBkgRA",
        parts(KeyRule.all(), "multipart/mixed; boundary=\"b\"", "--b\r\nx\r\n--b--").get("body"));
    KeyRule rule = KeyRule.all().caller("authorization", "cookie", "cookie:a");
    assertEquals(
        "hf1-sha256:PGelkkyDrR6k5KcAf4L0bH_f3WF9sFLvID1ewz4rkYo",
        Fingerprint.callerOf(
            rule, head(Map.of("cookie", "b=2; a=1", "authorization", "Bearer t"))));
  }

  @Test
  void aRuleThatCouldNotWorkIsRefused() {
    for (String route : List.of("GET /pay", "POST pay", "/pay/*", "/pay/:id", "/{*rest}/pay")) {
      assertThrows(IllegalArgumentException.class, () -> KeyRule.of(route), route);
    }
    assertThrows(IllegalArgumentException.class, () -> KeyRule.all().keep(500).retry(500));
    Handfast unused = Handfast.builder("http://127.0.0.1:1").build();
    List<KeyRule> hidden = List.of(KeyRule.of("/pay/{id}"), KeyRule.of("POST /pay/now"));
    assertThrows(IllegalArgumentException.class, () -> new Keys(unused, "shop", hidden));
  }
}
