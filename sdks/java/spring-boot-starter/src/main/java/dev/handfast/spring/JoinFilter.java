package dev.handfast.spring;

import dev.handfast.CallRefusedException;
import dev.handfast.Handfast;
import dev.handfast.JoinCall;
import dev.handfast.JoinedTransaction;
import jakarta.servlet.FilterChain;
import jakarta.servlet.ServletException;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.sql.SQLException;
import java.util.Set;
import java.util.function.Supplier;
import org.springframework.web.filter.OncePerRequestFilter;
import org.springframework.web.util.ContentCachingResponseWrapper;

/** Runs a request in the calling service's transaction, and prepares before it responds. */
final class JoinFilter extends OncePerRequestFilter {
  private static final String NOT_PREPARED =
      """
      {"status":500,"code":"not_prepared","title":"The work was not prepared.",\
      "detail":"see the log of this service"}\
      """;
  private static final String BECAME_GET =
      """
      {"status":400,"code":"bad_call","title":"The request is no valid call.",\
      "detail":"a redirect has turned the call into a GET: correct the call's address"}\
      """;

  // As names, because an application may lack Spring MVC.
  private static final String MVC_EXCEPTION =
      "org.springframework.web.servlet.DispatcherServlet.EXCEPTION";
  private static final Set<String> NO_ROUTE =
      Set.of(
          "org.springframework.web.HttpRequestMethodNotSupportedException",
          "org.springframework.web.servlet.NoHandlerFoundException",
          "org.springframework.web.servlet.resource.NoResourceFoundException");

  private final Supplier<Handfast> client;
  private final HandfastTransactionManager manager;
  private final boolean isOptional;

  JoinFilter(Supplier<Handfast> client, HandfastTransactionManager manager, boolean isOptional) {
    this.isOptional = isOptional;
    this.client = client;
    this.manager = manager;
  }

  @Override
  protected boolean shouldNotFilter(HttpServletRequest request) {
    return isOptional && request.getHeader(JoinCall.JOIN_HEADER) == null;
  }

  /** A path may be in both lists, and must join only once. */
  @Override
  protected String getAlreadyFilteredAttributeName() {
    return JoinFilter.class.getName();
  }

  @Override
  protected void doFilterInternal(
      HttpServletRequest request, HttpServletResponse response, FilterChain chain)
      throws IOException {
    String sentMethod = request.getHeader(JoinInterceptor.METHOD_HEADER);
    if (request.getMethod().equals("GET") && sentMethod != null && !sentMethod.equals("GET")) {
      respond(response, 400, BECAME_GET);
      return;
    }
    JoinedTransaction joined;
    try {
      joined = client.get().join(request.getHeader(JoinCall.JOIN_HEADER));
    } catch (CallRefusedException e) {
      respond(response, e.status(), e.body());
      return;
    }
    var held = new HeldResponse(response);
    Exception failure = null;
    try (joined) {
      manager.runCall(joined, () -> handle(new AsyncRefusal(request), held, chain));
    } catch (Exception e) {
      failure = e;
    }
    CallRefusedException refusal = joined.refusal().orElse(null);
    if (failure != null && refusal != null) {
      if (refusal.status() >= 500) {
        logger.error(refusal.getMessage());
      }
      respond(response, refusal.status(), refusal.body());
    } else if (failure instanceof ErrorResponse error
        && !error.isPrepared
        && held.getStatus() < 400) {
      endHandledException(joined, request, response, held);
    } else if (failure == null || failure instanceof ErrorResponse) {
      if (failure == null || hasRoute(request)) {
        joined.end(held.getStatus()).ifPresent(names -> report(names, request, response));
      }
      held.send();
    } else {
      logger.error("The work of a call was not prepared, in " + joined.gid(), failure);
      respond(response, 500, NOT_PREPARED);
    }
  }

  /**
   * An exception handler has responded without an error status. As a 4xx would, that counts only if
   * the controller has done no work, since it may have done half.
   */
  private void endHandledException(
      JoinedTransaction joined,
      HttpServletRequest request,
      HttpServletResponse response,
      HeldResponse held)
      throws IOException {
    String names = joined.end(400).orElse(null);
    if (names != null && held.getStatus() < 300 && hasRoute(request)) {
      report(names, request, response);
      held.send();
      return;
    }
    logger.error(
        "A controller has failed, and its exception handler's %d cannot commit %s"
            .formatted(held.getStatus(), joined.gid()),
        request.getAttribute(MVC_EXCEPTION) instanceof Throwable handled ? handled : null);
    respond(response, 500, NOT_PREPARED);
  }

  /** Without branches, a caller that is given only the response needs the name of its call. */
  private static void report(
      String names, HttpServletRequest request, HttpServletResponse response) {
    response.setHeader(JoinCall.JOINED_HEADER, names);
    if (names.equals("none")) {
      String ticket = request.getHeader(JoinCall.JOIN_HEADER);
      response.setHeader("Handfast-Joined-Call", ticket.substring(ticket.lastIndexOf('/') + 1));
    }
  }

  /** The caller must not take the 404 of a wrong address for a handler's own "no". */
  private static boolean hasRoute(HttpServletRequest request) {
    Object handled = request.getAttribute(MVC_EXCEPTION);
    return handled == null || !NO_ROUTE.contains(handled.getClass().getName());
  }

  private Void handle(AsyncRefusal request, HeldResponse held, FilterChain chain)
      throws IOException, ServletException, SQLException, ErrorResponse {
    chain.doFilter(request, held);
    request.check();
    if (held.getStatus() >= 400) {
      throw new ErrorResponse(false);
    } else if (held.getStatus() / 100 == 3 && held.containsHeader("Location")) {
      throw redirectRefusal();
    } else if (held.isCommitted()) {
      throw new IllegalStateException("The response was sent before the work was prepared");
    } else if (request.getAttribute(MVC_EXCEPTION) != null) {
      boolean isSuccess = held.getStatus() < 300 && hasRoute(request);
      throw new ErrorResponse(isSuccess && manager.scope().service().prepareEmpty());
    }
    return null;
  }

  private static RuntimeException redirectRefusal() {
    return new IllegalStateException("A redirect would send the caller's ticket somewhere else");
  }

  private static void respond(HttpServletResponse response, int status, String problem)
      throws IOException {
    if (!response.isCommitted()) {
      response.reset();
      response.setStatus(status);
      response.setContentType("application/problem+json");
      response.getOutputStream().write(problem.getBytes(StandardCharsets.UTF_8));
    }
  }

  /** It also holds back an error page, which a refusal of the node must be able to replace. */
  private static final class HeldResponse extends ContentCachingResponseWrapper {
    private boolean hasError;
    private String errorMessage;

    HeldResponse(HttpServletResponse response) {
      super(response);
    }

    @Override
    public void sendError(int status) {
      sendError(status, null);
    }

    @Override
    public void sendError(int status, String message) {
      setStatus(status);
      hasError = true;
      errorMessage = message;
    }

    @Override
    public void sendRedirect(String location) {
      throw redirectRefusal();
    }

    /** The handler may pass on the response to a call of its own. */
    @Override
    public void addHeader(String name, String value) {
      if (!JoinCall.JOINED_HEADER.equalsIgnoreCase(name)) {
        super.addHeader(name, value);
      }
    }

    @Override
    public void setHeader(String name, String value) {
      if (!JoinCall.JOINED_HEADER.equalsIgnoreCase(name)) {
        super.setHeader(name, value);
      }
    }

    void send() throws IOException {
      if (hasError) {
        ((HttpServletResponse) getResponse()).sendError(getStatus(), errorMessage);
      } else {
        copyBodyToResponse();
      }
    }
  }

  private static final class ErrorResponse extends Exception {
    private static final long serialVersionUID = 1L;

    /** Whether the request's sessions are prepared without its work. */
    private final boolean isPrepared;

    ErrorResponse(boolean isPrepared) {
      super("The handler has responded with an error");
      this.isPrepared = isPrepared;
    }
  }
}
