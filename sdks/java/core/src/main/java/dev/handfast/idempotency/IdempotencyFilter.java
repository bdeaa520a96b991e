package dev.handfast.idempotency;

import dev.handfast.Handfast;
import jakarta.servlet.DispatcherType;
import jakarta.servlet.Filter;
import jakarta.servlet.FilterChain;
import jakarta.servlet.FilterConfig;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletResponse;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.security.Principal;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Runs each request with an {@code Idempotency-Key} once, and replays its response. The keys are at
 * the node. Map it for the dispatches {@code REQUEST} and {@code ASYNC}, after authentication.
 *
 * <p>It starts only if it can tell the callers of all requests apart: by {@link #user}, {@link
 * #principal} or {@link #caller}, or by each rule's own {@link KeyRule#caller}.
 */
public final class IdempotencyFilter implements Filter {
  private static final String EXCHANGE = KeyedExchange.class.getName();
  private static final String NO_USER = IdempotencyFilter.class.getName() + ".noUser";
  private static final Set<String> SAFE_METHODS =
      Set.of("GET", "HEAD", "OPTIONS", "TRACE", "CONNECT");

  private final Keys keys;
  private final boolean usesPrincipal;
  private final UserResolver users;
  // It is null if each request has a caller.
  private final KeyRule ruleWithoutCaller;
  private final AtomicBoolean hasWarnedOfNoUser = new AtomicBoolean();

  /**
   * @param service separates the keys of services that share a node
   * @param rules a request follows the first that matches, or else the defaults
   */
  public IdempotencyFilter(Handfast client, String service, List<KeyRule> rules) {
    this(new Keys(client, service, rules), false, null);
  }

  private IdempotencyFilter(Keys keys, boolean usesPrincipal, UserResolver users) {
    this.keys = keys;
    this.usesPrincipal = usesPrincipal;
    this.users = users;
    this.ruleWithoutCaller =
        usesPrincipal || users != null ? null : keys.ruleWithoutCaller().orElse(null);
  }

  /**
   * Returns a copy in which the user's id alone tells callers apart, so that a retry with a renewed
   * token gets the stored response. For a request without an id, the named headers count, or else
   * {@code Authorization}.
   */
  public IdempotencyFilter user(UserResolver resolver) {
    return new IdempotencyFilter(keys, usesPrincipal, Objects.requireNonNull(resolver, "resolver"));
  }

  /**
   * Returns a copy in which the name of the request's principal is its user's id, unless there is a
   * {@link #user}, or the request's rule has a caller.
   */
  public IdempotencyFilter principal() {
    return new IdempotencyFilter(keys, true, users);
  }

  /** Returns a copy with this {@link KeyRule#caller} for each request whose rule has none. */
  public IdempotencyFilter caller(String... sources) {
    return new IdempotencyFilter(keys.withCaller(sources), usesPrincipal, users);
  }

  /** Throws IllegalStateException if a request could have a key, and no declared caller. */
  @Override
  public void init(FilterConfig unused) {
    checkCallers();
  }

  private void checkCallers() {
    if (ruleWithoutCaller != null) {
      throw new IllegalStateException(
          ruleWithoutCaller
              + " has no `caller`, so a retry could run again, or get another caller's response:"
              + " name the user with `user(…)` or `principal()`, name headers as in"
              + " `caller(\"X-Api-Key\")`, or share all keys with `caller(\"nobody\")`");
    }
  }

  @Override
  public void doFilter(ServletRequest request, ServletResponse response, FilterChain chain)
      throws IOException, ServletException {
    // A filter that wraps this one may not have called `init`.
    checkCallers();
    DispatcherType type = request.getDispatcherType();
    Object running = request.getAttribute(EXCHANGE);
    if (type == DispatcherType.ASYNC && running instanceof KeyedExchange exchange) {
      exchange.dispatch(request, response, chain);
    } else if (type == DispatcherType.REQUEST && running == null) {
      HttpServletResponse httpResponse = (HttpServletResponse) response;
      Reply reply = runOrReply((HttpServletRequest) request, httpResponse, chain);
      if (reply != null) {
        HeldResponse.send(reply, httpResponse);
      }
    } else {
      chain.doFilter(request, response);
    }
  }

  /** Returns null if the application has got the request. */
  private Reply runOrReply(
      HttpServletRequest request, HttpServletResponse response, FilterChain chain)
      throws IOException, ServletException {
    RequestHead head = headOf(request);
    if (SAFE_METHODS.contains(head.method())) {
      Reply polled = List.of("GET", "HEAD").contains(head.method()) ? keys.poll(head) : null;
      if (polled == null) {
        chain.doFilter(request, response);
      }
      return polled;
    }
    // The container has decoded this path, and removed dot segments and parameters.
    String path = request.getServletPath() + Objects.requireNonNullElse(request.getPathInfo(), "");
    KeyRule rule = keys.ruleFor(head.method(), path);
    if (!rule.isExempt && !head.values(rule.keyHeader).isEmpty()) {
      return runOnce(rule, head, request, response, chain);
    } else if (rule.isKeyRequired) {
      String detail = "This operation is idempotent and it requires correct usage of ";
      return Refusal.KEY_MISSING.reply(rule, detail + rule.keyHeader + ".");
    }
    chain.doFilter(request, response);
    return null;
  }

  private Reply runOnce(
      KeyRule rule,
      RequestHead head,
      HttpServletRequest request,
      HttpServletResponse response,
      FilterChain chain)
      throws IOException, ServletException {
    if (request.getContentLengthLong() > rule.requestBytesMax) {
      return tooLong(rule);
    }
    // The whole body comes first, so that a client that hangs up before has begun nothing.
    BufferedRequest buffered;
    try {
      buffered = new BufferedRequest(request, head.mediaType(), rule.requestBytesMax);
    } catch (BufferedRequest.UploadTooLargeException e) {
      return Refusal.BODY_TOO_LONG.reply(rule, "The upload exceeds a limit of the server.");
    } catch (IOException e) {
      return Refusal.BODY_BROKEN.reply(rule, "The body broke off. The request did not run.");
    }
    if (buffered.content.length > rule.requestBytesMax) {
      return tooLong(rule);
    }
    Keys.Admission admission = keys.begin(rule, head, buffered.content);
    if (admission instanceof Reply reply) {
      return reply;
    }
    KeyRun run = ((Keys.Admitted) admission).run();
    if (run == null) {
      response.setHeader(HeldResponse.STORED_HEADER, "false");
      chain.doFilter(buffered, response);
      return null;
    }
    // Only a success shows that the credentials were valid.
    Runnable onSuccess = request.getAttribute(NO_USER) == null ? () -> {} : this::warnOfNoUser;
    var held = new HeldResponse(response, rule.responseBytesMax);
    var exchange = new KeyedExchange(rule, run, held, onSuccess);
    buffered.exchange = exchange;
    request.setAttribute(EXCHANGE, exchange);
    request.setAttribute(KeyRun.ATTRIBUTE, run);
    exchange.dispatch(buffered, exchange.response, chain);
    return null;
  }

  private void warnOfNoUser() {
    if (hasWarnedOfNoUser.compareAndSet(false, true)) {
      Keys.LOG.log(
          Level.WARNING,
          "the UserResolver has returned no id for a successful request with an Authorization"
              + " header. So the headers identify this caller, and a retry with a renewed token"
              + " runs again. If the IdempotencyFilter runs before the authentication, the"
              + " UserResolver must authenticate the request itself");
    }
  }

  private static Reply tooLong(KeyRule rule) {
    return Refusal.BODY_TOO_LONG.reply(
        rule, "The body of a request with a key has at most " + rule.requestBytesMax + " bytes.");
  }

  private RequestHead headOf(HttpServletRequest request) {
    String root = request.getContextPath();
    String uri = request.getRequestURI();
    Principal user = request.getUserPrincipal();
    String principal = user == null ? null : user.getName();
    return new RequestHead(
        request.getMethod(),
        root,
        uri.startsWith(root) ? uri.substring(root.length()) : uri,
        Objects.requireNonNullElse(request.getQueryString(), ""),
        name -> Collections.list(request.getHeaders(name)),
        principal,
        rule -> userIdOf(request, principal, rule));
  }

  private String userIdOf(HttpServletRequest request, String principal, KeyRule rule) {
    if (users != null) {
      String id = users.userOf(request);
      if ((id == null || id.isEmpty()) && request.getHeader("Authorization") != null) {
        request.setAttribute(NO_USER, true);
      }
      return id;
    }
    return usesPrincipal && !rule.isCallerExplicit ? principal : null;
  }
}
