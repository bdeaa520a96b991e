package dev.handfast.spring.office;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.handfast.spring.HandfastAutoConfiguration;
import dev.handfast.test.HandfastNode;
import jakarta.servlet.Filter;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.BeanCreationException;
import org.springframework.boot.test.util.TestPropertyValues;
import org.springframework.boot.web.servlet.FilterRegistrationBean;
import org.springframework.context.annotation.AnnotatedBeanDefinitionReader;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.mock.web.MockServletContext;
import org.springframework.web.context.support.GenericWebApplicationContext;

/** Who owns an idempotency key in an application that declares nothing. */
class CallersTest {
  @RegisterExtension static HandfastNode node = HandfastNode.builder().build();

  private final GenericWebApplicationContext context =
      new GenericWebApplicationContext(new MockServletContext());

  private void start() {
    TestPropertyValues.of("handfast.url=" + node.url(), "handfast.idempotency.service=office")
        .applyTo(context);
    new AnnotatedBeanDefinitionReader(context).register(HandfastAutoConfiguration.class);
    context.refresh();
  }

  @AfterEach
  void stop() {
    context.close();
  }

  @Test
  void withoutSpringSecurityItDoesNotStart() {
    String why = assertThrows(BeanCreationException.class, this::start).getMessage();
    assertTrue(why.contains("`handfast.idempotency.caller`"), why);
  }

  @Test
  void withSpringSecurityThePrincipalOwnsTheKey() throws Exception {
    context.registerBean("springSecurityFilterChain", String.class, () -> "its stand-in");
    start();
    Filter filter =
        context.getBean("handfastIdempotencyFilter", FilterRegistrationBean.class).getFilter();
    var runs = new AtomicInteger();
    for (String token : List.of("ann.old", "ann.renewed", "bob.old")) {
      var request = new MockHttpServletRequest("POST", "/pay");
      request.setContent(new byte[0]);
      request.addHeader("Idempotency-Key", "a");
      request.addHeader("Authorization", token);
      request.setUserPrincipal(() -> token.substring(0, 3));
      filter.doFilter(request, new MockHttpServletResponse(), (_, _) -> runs.incrementAndGet());
    }
    assertEquals(2, runs.get());
  }
}
