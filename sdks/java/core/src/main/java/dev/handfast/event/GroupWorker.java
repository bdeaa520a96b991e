package dev.handfast.event;

import dev.handfast.Handfast;
import dev.handfast.NewEvent;
import dev.handfast.internal.Backoff;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Renewal;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import dev.handfast.service.Database;
import java.lang.System.Logger.Level;
import java.sql.Connection;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Queue;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.stream.Stream;

/**
 * One worker of a consumer group. Events with the same key are handled in order. If the handler
 * throws, the event is tried again as the group's settings say.
 */
public final class GroupWorker extends EventConsumer {
  // How long one request waits for events, and so how soon an idle worker stops.
  private static final Duration TAKE_WAIT = Duration.ofSeconds(1);
  private static final Duration FIRST_PAUSE = Duration.ofMillis(50);
  private static final Duration DATABASE_PAUSE = Duration.ofSeconds(1);

  private final EventStore store;
  private final ConsumerGroup group;
  private final String path;
  private final Handler handler;
  private int batchSize = 100;
  private int concurrency = 1;
  private Duration lease = Duration.ofSeconds(30);

  /** Handles an event, and may get it again. */
  @FunctionalInterface
  public interface Handler {
    void handle(StoredEvent event) throws Exception;
  }

  /** Handles an event in a local transaction, and returns the events that follow from it. */
  @FunctionalInterface
  public interface Reaction {
    List<NewEvent> run(Connection connection, StoredEvent event) throws Exception;
  }

  private GroupWorker(Handfast client, ConsumerGroup group, Handler handler) {
    super(client, "group " + group.name);
    this.store = EventStore.forConsumer(client);
    this.group = group;
    this.path = "/v1/groups/" + Transport.escape(group.name);
    this.handler = Objects.requireNonNull(handler, "handler");
  }

  /** A worker that handles each event at least once. It does not contact the node yet. */
  public static GroupWorker of(Handfast client, ConsumerGroup group, Handler handler) {
    return new GroupWorker(client, group, handler);
  }

  /** A worker whose changes to the database commit once for each event, behind the barrier. */
  public static GroupWorker of(Handfast client, ConsumerGroup group, Database database, Work work) {
    Objects.requireNonNull(work, "work");
    Reaction silent =
        (connection, event) -> {
          work.run(connection, event);
          return List.of();
        };
    return of(client, group, new Inbox(client, group.name, database, silent));
  }

  /**
   * A participant of a flow. Its changes commit once for each event, and the events that it returns
   * are appended if and only if they do. The group's name is the source of these events.
   */
  public static GroupWorker participant(
      Handfast client, ConsumerGroup group, Database database, Reaction reaction) {
    ConsumerGroup withoutLoops = group.settings == null ? group : group.stopLoops();
    return of(client, withoutLoops, new Inbox(client, group.name, database, reaction));
  }

  /** Sets how many events it takes at once: 1 to 1,000. The default is 100. */
  public synchronized GroupWorker batch(int events) {
    batchSize = checkCount("batch", events);
    return this;
  }

  /** Sets how many keys it handles at the same time: 1 to 1,000. The default is 1. */
  public synchronized GroupWorker concurrency(int keys) {
    concurrency = checkCount("concurrency", keys);
    return this;
  }

  private int checkCount(String option, int count) {
    checkNotStarted();
    if (count < 1 || count > EventStore.PAGE_EVENTS_MAX) {
      throw new IllegalArgumentException(
          "the " + option + " must be 1 to " + EventStore.PAGE_EVENTS_MAX);
    }
    return count;
  }

  /** Sets how long other workers wait for its events if it dies. The default is 30 s. */
  public synchronized GroupWorker lease(Duration time) {
    checkNotStarted();
    if (time.toMillis() <= 0) {
      throw new IllegalArgumentException("the lease must be positive");
    }
    lease = time;
    return this;
  }

  @Override
  public GroupWorker start() {
    super.start();
    return this;
  }

  @Override
  Runnable prepare() {
    if (group.settings != null) {
      NodeRequest create = NodeRequest.of("PUT", path, group.settings);
      Internals.get().decode(store.transport.send(create), "PUT");
    }
    return () -> {
      ExecutorService lanes = Executors.newCachedThreadPool(this::newThread);
      try {
        while (!isStopping()) {
          takeAndHandle(lanes);
        }
      } finally {
        lanes.shutdown();
      }
    };
  }

  private void takeAndHandle(ExecutorService lanes) {
    // The lease is counted from the request, so the wait must leave most of it.
    long waitMillis = Math.min(TAKE_WAIT.toMillis(), lease.toMillis() / 4);
    Map<String, Object> body = new LinkedHashMap<>();
    body.put(Wire.TakeEvents.WORKER, "java:" + ProcessHandle.current().pid());
    body.put(Wire.TakeEvents.LIMIT, batchSize);
    body.put(Wire.TakeEvents.LEASE_MS, lease.toMillis());
    body.put(Wire.TakeEvents.WAIT_MS, waitMillis);
    // The same request gets the events whose response was lost.
    body.put(Wire.TakeEvents.REQUEST, UUID.randomUUID().toString());
    NodeRequest take = NodeRequest.of("POST", path + ":take", body);
    Backoff backoff = new Backoff(FIRST_PAUSE, EventStore.FOREVER);
    while (!isStopping()) {
      long sent = System.nanoTime();
      Response response = store.transport.send(take.nodeTime(Duration.ofMillis(waitMillis)));
      JsonObject taken = response.isSuccess() ? JsonObject.parse(response.body()) : null;
      if (taken != null) {
        if (!taken.list(Wire.TakenEvents.EVENTS).isEmpty()) {
          new Batch(taken, sent).handle(lanes);
        }
        return;
      } else if (!response.mayPass() || !backoff.pause()) {
        throw Internals.get().failureOf(response);
      }
    }
  }

  /** The events of one lease. */
  private final class Batch {
    private final String leaseId;
    private final Renewal renewal;
    private final Queue<List<StoredEvent>> keys;
    private volatile boolean hasLeftEvents;
    private volatile boolean isDatabaseAway;

    Batch(JsonObject taken, long sentNanos) {
      Map<String, List<StoredEvent>> byKey = new LinkedHashMap<>();
      for (JsonObject each : taken.objects(Wire.TakenEvents.EVENTS)) {
        byKey
            .computeIfAbsent(each.text(Wire.TakenEvent.KEY), key -> new ArrayList<>())
            .add(new StoredEvent(each.object(Wire.TakenEvent.EVENT), store.codec));
      }
      keys = new ConcurrentLinkedQueue<>(byKey.values());
      leaseId = taken.text(Wire.TakenEvents.LEASE);
      Map<String, String> body = Map.of(Wire.RenewEvents.LEASE, leaseId);
      renewal =
          new Renewal(
              store.transport,
              path + ":renew",
              body,
              taken.number(Wire.TakenEvents.LEASE_MS),
              sentNanos);
    }

    void handle(ExecutorService lanes) {
      int count = Math.min(concurrency, keys.size());
      CompletableFuture<?>[] running =
          Stream.generate(() -> CompletableFuture.runAsync(this::handleKeys, lanes))
              .limit(count)
              .toArray(CompletableFuture<?>[]::new);
      try {
        CompletableFuture.allOf(running).join();
      } catch (CompletionException e) {
        throw e.getCause() instanceof RuntimeException refusal ? refusal : e;
      } finally {
        renewal.stop();
      }
      if (hasLeftEvents || isDatabaseAway) {
        // If this fails, others get the events when the lease is over.
        Object body =
            Map.of(
                Wire.EventsDone.LEASE,
                leaseId,
                Wire.EventsDone.POSITIONS,
                List.of(),
                Wire.EventsDone.RELEASE,
                true);
        NodeRequest release = NodeRequest.of("POST", path + ":done", body);
        store.transport.send(release.timeout(Transport.ONE_ROUND));
      }
      if (isDatabaseAway) {
        new Backoff(DATABASE_PAUSE, EventStore.FOREVER).pause();
      }
    }

    private void handleKeys() {
      for (List<StoredEvent> events = keys.poll(); events != null; events = keys.poll()) {
        for (StoredEvent event : events) {
          if (isStopping() || isDatabaseAway || !renewal.isHeld()) {
            hasLeftEvents = true;
            return;
          } else if (!handleAndReport(event)) {
            // The node gives the key's next events to a worker after this one.
            break;
          }
        }
      }
    }

    private boolean handleAndReport(StoredEvent event) {
      try {
        measure("group", group.name, handler, event);
      } catch (Inbox.DatabaseAwayException e) {
        // The event is given back. As a failure, an outage would park every key.
        LOG.log(Level.ERROR, GroupWorker.this + " cannot reach its database", e.getCause());
        isDatabaseAway = true;
        return false;
      } catch (Exception | Error e) {
        LOG.log(Level.ERROR, GroupWorker.this + " has failed to handle " + event, e);
        report(
            ":failed",
            Map.of(
                Wire.EventFailed.LEASE,
                leaseId,
                Wire.EventFailed.POSITION,
                event.position(),
                Wire.EventFailed.REASON,
                reasonOf(e)));
        return false;
      }
      report(
          ":done",
          Map.of(
              Wire.EventsDone.LEASE,
              leaseId,
              Wire.EventsDone.POSITIONS,
              List.of(event.position())));
      return true;
    }

    private void report(String verb, Object body) {
      // The handler may have left the thread interrupted, and no request would be sent.
      Thread.interrupted();
      Backoff backoff = new Backoff(FIRST_PAUSE, EventStore.FOREVER);
      while (true) {
        Response response = store.transport.send(NodeRequest.of("POST", path + verb, body));
        if (response.isSuccess()) {
          return;
        } else if (response.code().equals("events_lease_lost")) {
          renewal.stop();
          return;
        } else if (!response.mayPass()) {
          throw Internals.get().failureOf(response);
        } else if ((isStopping() && !renewal.isHeld()) || !backoff.pause()) {
          renewal.stop();
          return;
        }
      }
    }
  }
}
