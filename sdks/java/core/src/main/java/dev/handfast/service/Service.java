package dev.handfast.service;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.Fence;
import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.ProblemException;
import dev.handfast.internal.Descriptions;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Json;
import dev.handfast.internal.Parent;
import dev.handfast.internal.RetryRequest;
import dev.handfast.internal.Trace;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.Barrier;
import dev.handfast.internal.barrier.FenceGuard;
import dev.handfast.internal.barrier.HookedCall;
import dev.handfast.internal.barrier.Outputs;
import dev.handfast.internal.barrier.Responses;
import dev.handfast.internal.barrier.Settled;
import dev.handfast.internal.barrier.Settled.Verdict;
import dev.handfast.service.Handler.Response;
import dev.handfast.service.ServiceCall.BadCallException;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import javax.crypto.spec.SecretKeySpec;

/** Makes handlers that only Handfast's calls get through to. It is immutable. */
public final class Service {
  private static final System.Logger LOG = System.getLogger("dev.handfast");
  private static final int REASON_CHARACTERS_MAX = 256;

  private final List<SecretKeySpec> keys;
  private final JsonCodec codec;
  private final Duration tolerance;
  private final int bodyBytesMax;
  private final String rootPath;
  private final CallHook hook;
  private final ErrorDescriber describer;

  /** What a service does for a call, in a local transaction that it must not end. */
  @FunctionalInterface
  public interface Work {
    /**
     * Returns the output, which is sent as JSON unless it is null.
     *
     * @throws Refused to refuse the call. After any other exception the node calls again
     * @throws RetryLater to be called again after a time
     */
    Object run(Connection connection, ServiceCall call) throws Exception;
  }

  /** Stores {@link ServiceCall#toJob()} and changes nothing else, because no undo would follow. */
  @FunctionalInterface
  public interface JobStore {
    void add(Connection connection, ServiceCall call) throws Exception;
  }

  /** Answers a call whose signature is right. */
  @FunctionalInterface
  public interface Responder {
    Response respond(ServiceCall call) throws Exception;
  }

  private Service(
      List<SecretKeySpec> keys,
      JsonCodec codec,
      Duration tolerance,
      int bodyBytesMax,
      String rootPath,
      CallHook hook,
      ErrorDescriber describer) {
    this.keys = keys;
    this.codec = Objects.requireNonNull(codec, "codec");
    this.tolerance = Objects.requireNonNull(tolerance, "tolerance");
    this.bodyBytesMax = bodyBytesMax;
    this.rootPath = rootPath;
    this.hook = hook;
    this.describer = describer;
  }

  private static Service withKeys(List<SecretKeySpec> keys) {
    return new Service(keys, JsonCodec.detect(), Duration.ofMinutes(5), 2 << 20, "", null, null);
  }

  /**
   * Takes the resource's signing secret; and others, while a new one replaces an old one. A secret
   * that is blank or a placeholder, such as {@code ${NAME}}, is never used as a key.
   */
  public static Service signed(String secret, String... others) {
    return withKeys(Signature.keys(Stream.concat(Stream.of(secret), Stream.of(others)).toList()));
  }

  /** Accepts calls without a signature, for a service that only Handfast can reach. */
  public static Service unsigned() {
    return withKeys(List.of());
  }

  /** Sets the codec for bodies and outputs. The default is {@link JsonCodec#detect()}. */
  public Service withJson(JsonCodec codec) {
    return new Service(keys, codec, tolerance, bodyBytesMax, rootPath, hook, describer);
  }

  /** Sets how far the time of signing may be from now. The default is 5 minutes. */
  public Service withTolerance(Duration tolerance) {
    return new Service(keys, codec, tolerance, bodyBytesMax, rootPath, hook, describer);
  }

  /** Limits the body of a call. The default is 2 MiB. */
  public Service withBodyBytesMax(int bodyBytesMax) {
    if (bodyBytesMax < 0) {
      throw new IllegalArgumentException("the limit of a body cannot be negative");
    }
    return new Service(keys, codec, tolerance, bodyBytesMax, rootPath, hook, describer);
  }

  /**
   * Names the start of the path, such as {@code /shop}, that a proxy removes from the node's calls.
   * The node signs the whole path.
   */
  public Service withRootPath(String path) {
    if (!path.matches("(/[^/?#]+)*/?")) {
      throw new IllegalArgumentException("the root path must be a path such as /shop");
    }
    return new Service(
        keys, codec, tolerance, bodyBytesMax, path.replaceFirst("/$", ""), hook, describer);
  }

  /** Returns a copy with a hook around the work of each step, and each function of a saga. */
  public Service aroundCall(CallHook hook) {
    Objects.requireNonNull(hook, "hook");
    return new Service(keys, codec, tolerance, bodyBytesMax, rootPath, hook, describer);
  }

  /** Returns a copy that sends the node a text for each exception. By default it sends none. */
  public Service describeError(ErrorDescriber describer) {
    Objects.requireNonNull(describer, "describer");
    return new Service(keys, codec, tolerance, bodyBytesMax, rootPath, hook, describer);
  }

  /** The hook of {@link #aroundCall}. */
  public Optional<CallHook> callHook() {
    return Optional.ofNullable(hook);
  }

  public JsonCodec codec() {
    return codec;
  }

  /**
   * Serves a step, an undo, a part of a reservation or a delivery. It runs the work once for each
   * call, however often that arrives, and never runs a do after its undo.
   */
  public Handler step(Database database, Work work) {
    return withoutBarrier(call -> settle(database, call, null, hooked(work)).toResponse());
  }

  /** As {@link #step}, but refuses a do or try with an older fence than the database has seen. */
  public Handler fencedStep(Database database, Work work) {
    return withoutBarrier(
        call -> {
          Fence fence = null;
          if (call.kind().equals("do") || call.kind().equals("try")) {
            fence = FenceGuard.parse(call.header("Handfast-Fence"));
            if (fence == null) {
              return Responses.badCall("`Handfast-Fence` is missing or wrong.");
            }
          }
          return settle(database, call, fence, hooked(work)).toResponse();
        });
  }

  /**
   * Serves a step that answers later: it stores a job, and responds with 202. A repeated call is
   * stored again until {@link #finish} has done it, so recognise it by its key.
   */
  public Handler laterStep(Database database, JobStore jobs) {
    Work addJob =
        hooked(
            (connection, call) -> {
              jobs.add(connection, call);
              return null;
            });
    return withoutBarrier(
        call -> {
          Barrier.Work store =
              (connection, begunAnswer) -> {
                addJob.run(connection, call);
                return () -> Settled.of(Verdict.ACCEPTED);
              };
          return barrierFor(database, call).settle(call, null, store).toResponse();
        });
  }

  /** Answers the node's question to an {@link dev.handfast.Outbox} on the same database. */
  public Handler ask(Database database) {
    return withoutBarrier(
        call -> {
          if (!call.kind().equals("ask")) {
            return Responses.badCall("The route is that of `ask`, and the call is another.");
          }
          boolean hasCommitted = Barrier.hasCommitted(database.dataSource(), call.gid());
          return Settled.of(hasCommitted ? Verdict.DONE : Verdict.REFUSED).toResponse();
        });
  }

  /** Checks only the signature, so the responder sees repeated, late and reordered calls. */
  public Handler withoutBarrier(Responder responder) {
    return request -> {
      byte[] body;
      try {
        body = request.body().readNBytes(bodyBytesMax);
        if (request.body().read() >= 0) {
          String title = "The body has more than " + bodyBytesMax + " bytes.";
          return Responses.rejected(413, "body_too_long", title);
        }
      } catch (IOException e) {
        return Responses.rejected(408, "body_cut_off", "The body could not be read.");
      }
      String wrong = keys.isEmpty() ? null : checkSignature(request, body);
      if (wrong != null) {
        return Responses.rejected(401, "bad_signature", wrong);
      }
      return respond(request, body, responder);
    };
  }

  /** Returns what is wrong, or null. A framework may have put the root path back already. */
  private String checkSignature(Handler.Request request, byte[] body) {
    String wrong = Signature.check(request, body, keys, tolerance);
    if (wrong == null || rootPath.isEmpty()) {
      return wrong;
    }
    String target = rootPath + request.target();
    var whole = new Handler.Request(request.method(), target, request.headers(), request.body());
    return Signature.check(whole, body, keys, tolerance);
  }

  private Response respond(Handler.Request request, byte[] body, Responder responder) {
    var headers = request.headers();
    var trace = Trace.continuing(headers.apply("traceparent"), headers.apply("tracestate"));
    try (trace) {
      ServiceCall call = new ServiceCall(request.target(), headers, body, codec);
      return Objects.requireNonNull(responder.respond(call), "the responder has returned null");
    } catch (BadCallException e) {
      LOG.log(Level.WARNING, "a call is not valid", e);
      return Responses.badCall(e.getMessage());
    } catch (Throwable e) {
      Optional<RetryRequest> later = RetryRequest.in(e);
      if (later.isPresent()) {
        return Responses.retryLater(later.get().afterMs());
      }
      // Also an Error: the server's response to it could pass for a refusal or a success.
      if (e instanceof InterruptedException) {
        Thread.currentThread().interrupt();
      }
      String failure =
          "the %s at %s has failed for %s, in attempt %s"
              .formatted(
                  headers.apply("Handfast-Call"),
                  request.target().split("\\?", 2)[0],
                  headers.apply("Handfast-Transaction"),
                  headers.apply("Handfast-Attempt"));
      LOG.log(Level.ERROR, failure, e);
      return Responses.failed(500, "handler_failed", describe(e));
    }
  }

  /** The node stores and shows the text, so by default that of the exception stays here. */
  private String describe(Throwable thrown) {
    if (describer == null) {
      return "See the service's log.";
    }
    return Descriptions.of(thrown, describer).orElse(thrown.getClass().getName());
  }

  private Work hooked(Work work) {
    return (connection, call) -> {
      boolean isStep = call.kind().equals("do") || call.kind().equals("try");
      Callable<Object> asParent =
          () -> Parent.call(isStep ? call.gid() : null, () -> work.run(connection, call));
      if (hook == null) {
        return asParent.call();
      }
      CallInfo info = HookedCall.describe(call, "", call.path(), call.kind());
      return HookedCall.run(hook, info, asParent);
    };
  }

  private Barrier barrierFor(Database database, ServiceCall call) {
    if (call.kind().equals("ask")) {
      throw new BadCallException("The call is `ask`, and the route is that of a step.", null);
    }
    return new Barrier(database.dataSource(), codec);
  }

  private Settled settle(Database database, ServiceCall call, Fence fence, Work work)
      throws Exception {
    Barrier barrier = barrierFor(database, call);
    return barrier.settle(
        call,
        fence,
        (connection, begunAnswer) -> {
          Object output = work.run(connection, call);
          if (Outputs.showsNoSuccess(output)) {
            throw new IllegalStateException(
                "the work has returned a %s, which is no output:"
                        .formatted(output.getClass().getSimpleName())
                    + " return the finished result, or throw Refused");
          }
          return () ->
              output == null ? Settled.of(Verdict.DONE) : barrier.answer(Verdict.DONE, output);
        });
  }

  /**
   * Does the work of a job that {@link #laterStep} has stored, commits, and replies to the node.
   * The work runs once, and not after its undo. Delete the job only when this has returned.
   */
  public void finish(Handfast client, Database database, String job, Work work) throws Exception {
    ServiceCall call = ServiceCall.ofJob(job, codec);
    if (!call.kind().equals("do") && !call.kind().equals("undo")) {
      throw new IllegalArgumentException("only a do or an undo can be answered later");
    }
    Settled result = settle(database, call, null, work);
    if (result.verdict() == Verdict.LATE) {
      return;
    }
    try {
      String path = "/v1/transactions/" + Transport.escape(call.gid()) + ":reply";
      Internals.get().send(client, "POST", path, replyTo(call, result));
    } catch (ProblemException e) {
      // After a reply that is too late, the step's undo follows.
      if (!e.code().equals("too_late")) {
        throw e;
      }
    }
  }

  private static Map<String, Object> replyTo(ServiceCall call, Settled result) {
    Map<String, Object> reply =
        new HashMap<>(Map.of(Wire.SendReply.BRANCH, call.branch(), Wire.SendReply.OP, call.kind()));
    String answer = result.answer() == null ? "" : new String(result.answer(), UTF_8);
    if (result.verdict() != Verdict.DONE && result.verdict() != Verdict.EMPTY) {
      int length = Math.min(answer.codePointCount(0, answer.length()), REASON_CHARACTERS_MAX);
      reply.put(Wire.SendReply.RESULT, "refused");
      reply.put(Wire.SendReply.REASON, answer.substring(0, answer.offsetByCodePoints(0, length)));
    } else if (call.kind().equals("do") && !answer.isEmpty()) {
      reply.put(Wire.SendReply.OUTPUT, Json.parse(answer));
    }
    return reply;
  }
}
