package dev.handfast.spring.shop;

import dev.handfast.idempotency.KeyRun;
import jakarta.servlet.AsyncContext;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.http.ResponseEntity;
import org.springframework.security.authorization.AuthorizationDeniedException;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestAttribute;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RequestParam;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.request.async.DeferredResult;
import org.springframework.web.multipart.MultipartFile;

/** The routes behind the idempotency filter. Each counts its runs. */
@RestController
class KeyedRoutes {
  final AtomicInteger runs = new AtomicInteger();
  volatile CompletableFuture<Void> entered;
  volatile CompletableFuture<String> result;

  private String run() {
    return "run " + runs.incrementAndGet();
  }

  @PostMapping("/keyed/status/{status}")
  ResponseEntity<String> status(@PathVariable int status) {
    return ResponseEntity.status(status)
        .header("X-Order", "7")
        .header("Set-Cookie", "session=secret")
        .body(run());
  }

  @PostMapping("/keyed/throw")
  void fail() {
    throw new IllegalStateException(run());
  }

  /** Fails as a method with {@code @PreAuthorize} does. */
  @PostMapping("/keyed/denied")
  String denied(@RequestHeader boolean allowed) {
    if (!allowed) {
      throw new AuthorizationDeniedException("Access Denied");
    }
    return run();
  }

  @PostMapping("/keyed/error/{status}")
  void error(@PathVariable int status, HttpServletResponse response) throws IOException {
    response.getWriter().write("dropped");
    response.sendError(status, run());
  }

  @PostMapping("/keyed/redirect")
  void redirect(HttpServletResponse response) throws IOException {
    response.sendRedirect("/orders/" + runs.incrementAndGet());
  }

  @PostMapping("/keyed/large")
  String large() {
    return run().repeat(1000);
  }

  @PostMapping("/keyed/callable")
  Callable<String> callable(@RequestParam boolean fails) {
    return () -> {
      if (fails) {
        fail();
      }
      return run();
    };
  }

  @PostMapping("/keyed/timeout")
  DeferredResult<String> timeout() {
    run();
    return new DeferredResult<>(1L);
  }

  @PostMapping("/keyed/context")
  void context(HttpServletRequest request, HttpServletResponse unused) {
    AsyncContext context = request.startAsync();
    context.start(
        () -> {
          try {
            context.getResponse().getWriter().write(run());
          } catch (IOException e) {
            throw new UncheckedIOException(e);
          }
          context.complete();
        });
  }

  @PostMapping("/keyed/form")
  String form(@RequestParam List<String> item) {
    return run() + item;
  }

  @PostMapping("/keyed/upload")
  String upload(@RequestParam MultipartFile file) throws IOException {
    return run() + " " + new String(file.getBytes(), StandardCharsets.UTF_8);
  }

  @PostMapping("/keyed/steps")
  String steps(@RequestAttribute(KeyRun.ATTRIBUTE) KeyRun run) {
    BigDecimal charged =
        run.step(
            "charge",
            BigDecimal.class,
            key -> new BigDecimal(runs.incrementAndGet() + ".100000000000000000000010"));
    if (run.attempt() == 1) {
      run.end(KeyRun.End.RETRY);
      throw new IllegalStateException("the courier is away");
    }
    return charged.toString();
  }

  @PostMapping("/long")
  CompletableFuture<String> slow() {
    entered.complete(null);
    return result;
  }
}
