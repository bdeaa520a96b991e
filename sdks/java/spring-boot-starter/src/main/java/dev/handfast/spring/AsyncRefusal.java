package dev.handfast.spring;

import jakarta.servlet.AsyncContext;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import jakarta.servlet.http.HttpServletResponse;
import java.util.concurrent.CompletionStage;
import java.util.stream.Stream;
import org.springframework.core.ResolvableType;
import org.springframework.http.HttpEntity;
import org.springframework.web.context.request.async.DeferredResult;
import org.springframework.web.method.HandlerMethod;
import org.springframework.web.servlet.HandlerInterceptor;
import org.springframework.web.servlet.mvc.method.annotation.ResponseBodyEmitter;
import org.springframework.web.util.WebUtils;

/**
 * The request of a called service, which refuses to become asynchronous: work on another thread
 * would be outside the caller's transaction. It keeps the refusal, because an exception handler may
 * turn that into a success.
 */
final class AsyncRefusal extends HttpServletRequestWrapper {
  private volatile IllegalStateException refusal;

  AsyncRefusal(HttpServletRequest request) {
    super(request);
  }

  /** Throws if anything has been refused. */
  void check() {
    if (refusal != null) {
      throw refusal;
    }
  }

  private IllegalStateException refuse() {
    refusal =
        new IllegalStateException(
            "An asynchronous or streaming controller cannot join its caller's transaction: do the"
                + " work in the controller, and return the whole body");
    return refusal;
  }

  /** Otherwise Spring would throw an exception of its own, and not call {@link #startAsync}. */
  @Override
  public boolean isAsyncSupported() {
    return true;
  }

  @Override
  public AsyncContext startAsync() {
    throw refuse();
  }

  @Override
  public AsyncContext startAsync(ServletRequest request, ServletResponse response) {
    throw refuse();
  }

  /** Refuses a controller before it runs, if it would have begun its work on another thread. */
  static final class EarlyCheck implements HandlerInterceptor {
    @Override
    public boolean preHandle(HttpServletRequest request, HttpServletResponse response, Object any) {
      AsyncRefusal joined = WebUtils.getNativeRequest(request, AsyncRefusal.class);
      if (joined != null && any instanceof HandlerMethod method && isAsynchronous(method)) {
        throw joined.refuse();
      }
      return true;
    }

    private static boolean isAsynchronous(HandlerMethod method) {
      var returned = ResolvableType.forMethodParameter(method.getReturnType());
      Class<?> body = returned.as(HttpEntity.class).getGeneric().resolve(returned.toClass());
      return Stream.of(CompletionStage.class, DeferredResult.class, ResponseBodyEmitter.class)
          .anyMatch(type -> type.isAssignableFrom(body));
    }
  }
}
