package dev.handfast.spring.office;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.Handfast;
import dev.handfast.idempotency.IdempotencyFilter;
import dev.handfast.idempotency.KeyRule;
import dev.handfast.idempotency.UserResolver;
import dev.handfast.saga.Saga;
import dev.handfast.spring.office.Office.Booking;
import dev.handfast.test.HandfastNode;
import jakarta.servlet.Filter;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.TestConfiguration;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.annotation.Bean;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.test.context.DynamicPropertyRegistrar;

/** A web server makes its filters, and so the client, before Spring runs a registrar. */
@SpringBootTest(
    webEnvironment = SpringBootTest.WebEnvironment.RANDOM_PORT,
    // With a secret, the web server makes the sagas and their beans too.
    properties = "handfast.signing-secret=0123456789abcdef0123456789abcdef")
class WebServerTest extends OfficeTestBase {
  private static final AtomicInteger REGISTRATIONS = new AtomicInteger();

  @TestConfiguration(proxyBeanMethods = false)
  static class Beans {
    @Bean
    HandfastNode node() {
      return HandfastNode.builder().build();
    }

    @Bean
    DynamicPropertyRegistrar nodeAddress(HandfastNode node) {
      return properties -> properties.add("handfast.url", node::url);
    }

    @Bean
    DynamicPropertyRegistrar counter() {
      return properties -> REGISTRATIONS.incrementAndGet();
    }

    @Bean
    UserResolver users() {
      return request -> (String) request.getAttribute("account");
    }

    @Bean
    KeyRule login() {
      return KeyRule.of("POST /login").exempt();
    }
  }

  @Autowired HandfastNode node;
  @Autowired Handfast hf;
  @Autowired Saga<Booking> booking;

  @Autowired
  @Qualifier("handfastIdempotencyFilter")
  FilterRegistrationBean<Filter> keys;

  @Test
  void theWorkerAsksTheNodeOfTheRegistrar() {
    booking.start(hf, "booking-1", new Booking("A1"));
    assertEquals("committed", node.settle("booking-1"));
    assertEquals(1, REGISTRATIONS.get());
  }

  private static MockHttpServletRequest post(String path, String key, String user, String token) {
    var request = new MockHttpServletRequest("POST", path);
    request.setServletPath(path);
    request.setContent(new byte[0]);
    request.addHeader("Idempotency-Key", key);
    request.addHeader("Authorization", token);
    request.setAttribute("account", user);
    request.setUserPrincipal(user == null ? null : () -> user);
    return request;
  }

  /** Returns whether the request has reached the application. */
  private static boolean runs(Filter filter, MockHttpServletRequest request)
      throws IOException, ServletException {
    var calls = new AtomicInteger();
    var response = new MockHttpServletResponse();
    filter.doFilter(request, response, (passed, unused) -> calls.incrementAndGet());
    assertEquals(200, response.getStatus(), response.getContentAsString());
    return calls.get() == 1;
  }

  @Test
  void theUserAloneTellsCallersApartAndALoginIsExempt() throws Exception {
    Filter filter = keys.getFilter();
    assertTrue(runs(filter, post("/pay", "a", "ann", "old")));
    assertFalse(runs(filter, post("/pay", "a", "ann", "renewed")));
    assertTrue(runs(filter, post("/pay", "a", "bob", "old")));

    assertTrue(runs(filter, post("/pay", "a", null, "ann")));
    assertFalse(runs(filter, post("/pay", "a", null, "ann")));
    assertTrue(runs(filter, post("/pay", "a", null, "other")));

    assertTrue(runs(filter, post("/login", "b", null, "old")));
    assertTrue(runs(filter, post("/login", "b", null, "old")));
  }

  @Test
  void oneWarningIfARequestSucceedsWhoseUserWasNotFound() throws Exception {
    var lines = new CopyOnWriteArrayList<String>();
    Logger logger = Logger.getLogger("dev.handfast");
    Level level = logger.getLevel();
    logger.setLevel(Level.WARNING);
    logger.setFilter(line -> line.getMessage().contains("UserResolver") && lines.add("warned"));
    try {
      var plain = new IdempotencyFilter(hf, "office", List.of());
      Filter filter = plain.user(request -> (String) request.getAttribute("account"));
      assertTrue(runs(plain.caller("Authorization"), post("/pay", "f", null, "old")));
      assertTrue(runs(filter, post("/pay", "g", "ann", "old")));
      filter.doFilter(
          post("/pay", "g", null, "wrong"),
          new MockHttpServletResponse(),
          (unused, response) -> ((HttpServletResponse) response).setStatus(401));
      assertEquals(0, lines.size());
      assertTrue(runs(filter, post("/pay", "h", null, "old")));
      assertTrue(runs(filter, post("/pay", "h", null, "renewed")));
      assertEquals(1, lines.size());
    } finally {
      logger.setFilter(null);
      logger.setLevel(level);
    }
  }

  private static boolean runsAgainWithNewToken(Filter filter, String key) throws Exception {
    assertTrue(runs(filter, post("/pay", key, "ann", "old")));
    return runs(filter, post("/pay", key, "ann", "renewed"));
  }

  @Test
  void thePrincipalIsTheUserUnlessAnOptionSaysOtherwise() throws Exception {
    var byPrincipal = new IdempotencyFilter(hf, "office", List.of()).principal();
    assertFalse(runsAgainWithNewToken(byPrincipal, "c"));
    assertTrue(runsAgainWithNewToken(byPrincipal.user(request -> null), "d"));
    assertTrue(runsAgainWithNewToken(byPrincipal.caller("Authorization"), "e"));
  }

  @Test
  void theFilterStartsOnlyIfEachRequestHasACaller() throws Exception {
    KeyRule pay = KeyRule.of("POST /pay");
    KeyRule rest = KeyRule.all().caller("nobody");
    for (var rules :
        List.of(List.<KeyRule>of(), List.of(pay.caller("X-Key")), List.of(pay, rest))) {
      Filter filter = new IdempotencyFilter(hf, "office", rules);
      assertThrows(IllegalStateException.class, () -> filter.init(null));
      assertThrows(IllegalStateException.class, () -> runs(filter, post("/pay", "i", null, "a")));
    }
    new IdempotencyFilter(hf, "office", List.of(pay.exempt(), rest)).init(null);
    assertThrows(IllegalArgumentException.class, () -> pay.caller("nobody", "X-Key"));
    var shared = new IdempotencyFilter(hf, "office", List.of(pay)).caller("nobody");
    assertFalse(runsAgainWithNewToken(shared, "j"));
  }

  @Test
  void cookiesDoNotTellCallersApart() throws Exception {
    for (String visit : List.of("first", "second")) {
      var request = post("/pay", "k", null, "old");
      request.addHeader("Cookie", "visit=" + visit);
      assertEquals(visit.equals("first"), runs(keys.getFilter(), request));
    }
  }

  @Test
  void aKeyOfTheFormerCallerDoesNotRunAgain() throws Exception {
    var former = new IdempotencyFilter(hf, "office", List.of()).caller("authorization", "cookie");
    assertTrue(runs(former, post("/pay", "l", "ann", "old")));
    assertFalse(runs(keys.getFilter(), post("/pay", "l", "ann", "old")));
  }
}
