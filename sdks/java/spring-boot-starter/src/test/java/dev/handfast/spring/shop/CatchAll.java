package dev.handfast.spring.shop;

import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.RestControllerAdvice;

/** Answers every exception with one status, while a test has set that. */
@RestControllerAdvice
class CatchAll {
  volatile int status;

  @ExceptionHandler
  ResponseEntity<String> respond(Exception e) throws Exception {
    if (status == 0) {
      throw e;
    }
    return ResponseEntity.status(status).body("not ok");
  }
}
