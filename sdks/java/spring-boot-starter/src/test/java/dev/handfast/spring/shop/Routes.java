package dev.handfast.spring.shop;

import dev.handfast.spring.shop.Methods.Work;
import jakarta.servlet.http.HttpServletResponse;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.servlet.mvc.method.annotation.StreamingResponseBody;

/** The shop is its own called service, and the receiver of its messages. */
@RestController
class Routes {
  final List<String> messages = new CopyOnWriteArrayList<>();
  volatile Work work;
  volatile Work innerWork;
  @Autowired private Methods in;

  @PostMapping("/")
  void receive(@RequestBody String message) {
    messages.add(message);
  }

  /** Only the first of these paths is one that joins. */
  @PostMapping({"/stock/work", "/work", "/stockroom", "/stock-gateway"})
  String work() throws Exception {
    work.run();
    return "done";
  }

  @GetMapping("/stock-gateway")
  void gateway(HttpServletResponse response) throws Exception {
    work.run();
  }

  @GetMapping("/stock/inner")
  String list() {
    return "listed";
  }

  @PostMapping("/stock/inner")
  String inner() throws Exception {
    innerWork.run();
    return "done";
  }

  @PostMapping("/stock/async")
  Callable<String> async() {
    return () -> "done";
  }

  @PostMapping("/stock/future")
  CompletableFuture<Void> future() throws Exception {
    CompletableFuture<Void> done = in.async(work);
    // So that a test need not wait for the other thread.
    done.join();
    return done;
  }

  @PostMapping("/stock/stream")
  ResponseEntity<StreamingResponseBody> stream() throws Exception {
    work.run();
    return ResponseEntity.ok(body -> body.write(1));
  }
}
