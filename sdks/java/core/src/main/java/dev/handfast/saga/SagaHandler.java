package dev.handfast.saga;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.Handfast;
import dev.handfast.internal.Internals;
import dev.handfast.internal.NodeWait;
import dev.handfast.internal.barrier.Responses;
import dev.handfast.service.Handler;
import dev.handfast.service.Service;
import dev.handfast.service.ServiceCall;
import java.lang.System.Logger.Level;
import java.net.URLEncoder;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Serves the functions of the sagas with a resource, at all paths below its {@link #prefixes()}.
 */
public final class SagaHandler implements Handler {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final Pattern PATH = Pattern.compile("/([^/]+)/(\\d+)/([^/]+)$");
  private static final Map<String, String> NOT_STARTED = Responses.markForRetry("not-started");

  /** By labels such as {@code order@1}, in the order of their versions. */
  private final Map<String, Definition> definitions;

  private final Handler checked;

  private volatile CompletableFuture<List<UnservedRuns>> registration = new CompletableFuture<>();

  private SagaHandler(Service service, Collection<? extends Saga<?>> sagas) {
    for (Saga<?> saga : sagas) {
      if (saga.runsInWorkers()) {
        throw new IllegalArgumentException(
            "saga " + saga + " has no resource: give it to a Worker");
      }
    }
    definitions = Definition.serveAll(sagas, service.codec());
    definitions.values().forEach(definition -> definition.hook = service.callHook().orElse(null));
    checked = service.withoutBarrier(this::respond);
  }

  /** Checks the declarations, which cannot change afterwards. It does not contact the node. */
  public static SagaHandler of(Service service, Collection<? extends Saga<?>> sagas) {
    return new SagaHandler(service, sagas);
  }

  public static SagaHandler of(Service service, Saga<?>... sagas) {
    return of(service, List.of(sagas));
  }

  public List<String> prefixes() {
    return definitions.values().stream().map(one -> one.saga().prefix).distinct().toList();
  }

  /**
   * The call for start-up. It checks the sagas against the node, and then stores those that are
   * missing or have other limits, which needs the role {@code operate}. Nothing is stored unless
   * all checks pass.
   *
   * <p>If the node is down, and {@code startWithoutNode} is not off, it returns an empty list, and
   * goes on in the background. A refusal then is logged, and fails {@link #registered}.
   *
   * @return the open runs of later versions, which other instances must serve. They are also logged
   * @throws MissingHandlersException if open runs need an earlier version, or another saga
   * @throws IllegalStateException if the node lacks the resource of a new saga
   * @throws dev.handfast.ProblemException with {@code saga_version_taken} if a version is stored
   *     with another definition
   */
  public List<UnservedRuns> register(Handfast client) {

    definitions.values().forEach(it -> it.timings = Internals.get().timings(client));
    CompletableFuture<List<UnservedRuns>> result = nextRegistration();
    Registration requests = new Registration(client, definitions);
    try {
      if (Internals.get().startsWithoutNode(client)) {
        var wait = NodeWait.afterProbe(client, "the registration of sagas", requests::run);
        Optional<List<UnservedRuns>> now = wait.tryOnce();
        now.ifPresentOrElse(result::complete, () -> registerLater(wait, result));
        return now.orElse(List.of());
      }
      List<UnservedRuns> unserved = requests.run();
      result.complete(unserved);
      return unserved;
    } catch (RuntimeException | Error e) {
      result.completeExceptionally(e);
      throw e;
    }
  }

  private synchronized CompletableFuture<List<UnservedRuns>> nextRegistration() {
    if (registration.isDone()) {
      registration = new CompletableFuture<>();
    }
    return registration;
  }

  private static void registerLater(
      NodeWait<List<UnservedRuns>> wait, CompletableFuture<List<UnservedRuns>> result) {
    Runnable task =
        () -> {
          try {
            wait.await(result::isDone).ifPresent(result::complete);
          } catch (RuntimeException | Error e) {
            LOG.log(Level.ERROR, "the sagas cannot be registered", e);
            result.completeExceptionally(e);
          }
        };
    WorkerThreads.named("register").newThread(task).start();
  }

  /**
   * Completes with the result or the exception of the last {@link #register}. Cancel it to end a
   * registration that waits for the node.
   */
  public CompletableFuture<List<UnservedRuns>> registered() {
    return registration;
  }

  @Override
  public Response handle(Request request) {
    Response response = checked.handle(request);
    String name = response.status() == 500 ? functionNameOf(request) : null;
    if (name == null) {
      return response;
    }
    Map<String, String> headers = new HashMap<>(response.headers());
    headers.put("Handfast-Function", URLEncoder.encode(name, UTF_8).replace("+", "%20"));
    return new Response(response.status(), headers, response.body());
  }

  /** Returns null unless the request is for an undo that has a name. */
  private String functionNameOf(Request request) {
    Matcher path = PATH.matcher(request.target().split("\\?", 2)[0]);
    if (!path.find()) {
      return null;
    }
    Definition definition = definitions.get(path.group(1) + "@" + path.group(2));
    SagaFunction<?, ?> function = definition == null ? null : definition.function(path.group(3));
    boolean isUndo = "undo".equals(request.headers().apply("Handfast-Call"));
    return function == null ? null : isUndo ? function.undoName : function.doName;
  }

  private Response respond(ServiceCall call) throws Exception {
    Matcher path = PATH.matcher(call.path());
    boolean isUndo = call.kind().equals("undo");
    if (!path.find() || !(isUndo || call.kind().equals("do"))) {
      return Responses.badCall("The call is no do or undo at PREFIX/SAGA/VERSION/STEP.");
    }
    String label = path.group(1) + "@" + path.group(2);
    Definition definition = definitions.get(label);
    SagaFunction<?, ?> function = definition == null ? null : definition.function(path.group(3));
    if (function == null || (isUndo && !function.hasUndo())) {
      String title = "This instance lacks the %s of `%s` in %s.";
      return Responses.problem(
          425, NOT_STARTED, "missing_handler", title.formatted(call.kind(), path.group(3), label));
    }
    return function.respond(definition, call, keyOf(call), new Cancellation());
  }

  /** The stored version decides the kind of key, and the node's header shows that kind. */
  private static String keyOf(ServiceCall call) {
    boolean isPlain = call.key().startsWith(call.branch() + "/");
    return isPlain ? SagaCall.plainKeyOf(call) : call.uuidKey();
  }
}
