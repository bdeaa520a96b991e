package dev.handfast.benchmark;

import dev.handfast.test.HandfastNode;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;
import org.springframework.util.FileSystemUtils;

/**
 * Measures transfers between two databases, with Handfast and with Narayana; and before that,
 * {@link OneDatabase}.
 *
 * <p>{@code benchmark/run} starts it. It fails if the books are wrong, or below a floor.
 */
public final class Benchmark {
  private static final double FLOOR = 0.9;
  private static final boolean IS_MARIADB = Boolean.getBoolean("mariadb");
  private static final boolean MAY_DECIDE = !Boolean.getBoolean("nodeDecides");
  private static final int WARM_UP_SECONDS = Integer.getInteger("warmUp", 30);
  private static final int ROUND_SECONDS = Integer.getInteger("round", 4);
  private static final int ROUNDS = 5;

  private final Bank payers;
  private final Bank payees;
  private final Transfers narayana;
  private long committed;

  private Benchmark(Bank payers, Bank payees, Transfers narayana) {
    this.payers = payers;
    this.payees = payees;
    this.narayana = narayana;
  }

  public static void main(String[] arguments) throws Exception {
    String variable = IS_MARIADB ? "HANDFAST_TEST_MYSQL" : "HANDFAST_TEST_POSTGRES";
    String[] servers = Objects.requireNonNull(System.getenv(variable), variable).split(",");
    Path log = Files.createTempDirectory("narayana-");
    boolean holdsFloors;
    try (var payers = new Bank(servers[0]);
        var payees = new Bank(servers[Math.min(1, servers.length - 1)]);
        var theirs = Applications.narayana(payers, payees, log);
        var node =
            HandfastNode.builder()
                .resource("payers", payers.nodeAddress())
                .resource("payees", payees.nodeAddress())
                .setting("resources.payers.may_decide", String.valueOf(MAY_DECIDE))
                .setting("resources.payers.session_leases", "true")
                .build();
        var ours = Applications.handfast(payers, payees, node.url())) {
      var benchmark = new Benchmark(payers, payees, theirs.getBean(Transfers.class));
      holdsFloors = benchmark.run(ours.getBean(Transfers.class)) || !MAY_DECIDE;
      benchmark.checkBooks();
    } finally {
      FileSystemUtils.deleteRecursively(log);
    }
    System.exit(holdsFloors ? 0 : 1);
  }

  /** Returns whether the floors hold. */
  private boolean run(Transfers handfast) throws Exception {
    System.out.println(
        (IS_MARIADB ? "MariaDB, " : "PostgreSQL, ")
            + (MAY_DECIDE ? "may_decide" : "the node decides"));
    boolean holdsFloors = true;
    if (MAY_DECIDE) {
      try (var plain = Applications.spring(payers, payees)) {
        double ratio = OneDatabase.compare(handfast, plain.getBean(Transfers.class));
        holdsFloors = ratio >= (IS_MARIADB ? OneDatabase.MARIADB_FLOOR : OneDatabase.FLOOR);
      }
    }
    if (Boolean.getBoolean("localOnly")) {
      return holdsFloors;
    }
    rate(handfast, Applications.CONNECTIONS, WARM_UP_SECONDS);
    rate(narayana, Applications.CONNECTIONS, WARM_UP_SECONDS);
    double lowest = Math.min(compare(handfast, 1), compare(handfast, Applications.CONNECTIONS));
    return holdsFloors && lowest >= FLOOR;
  }

  private double compare(Transfers handfast, int callers) throws Exception {
    double[] ours = new double[ROUNDS];
    double[] theirs = new double[ROUNDS];
    for (int round = 0; round < ROUNDS; round++) {
      ours[round] = rate(handfast, callers, ROUND_SECONDS);
      theirs[round] = rate(narayana, callers, ROUND_SECONDS);
    }
    Arrays.sort(ours);
    Arrays.sort(theirs);
    double ratio = ours[ROUNDS / 2] / theirs[ROUNDS / 2];
    System.out.printf(
        Locale.ROOT,
        "%2d callers: Handfast %s, Narayana %s, ratio %.2f%n",
        callers,
        medianAndRange(ours),
        medianAndRange(theirs),
        ratio);
    return ratio;
  }

  private static String medianAndRange(double[] sorted) {
    return String.format(
        Locale.ROOT, "%.0f/s (%.0f to %.0f)", sorted[ROUNDS / 2], sorted[0], sorted[ROUNDS - 1]);
  }

  private double rate(Transfers transfers, int callers, int seconds) throws Exception {
    long began = System.nanoTime();
    long end = began + seconds * 1_000_000_000L;
    Callable<Long> caller =
        () -> {
          var random = ThreadLocalRandom.current();
          long count = 0;
          for (; System.nanoTime() < end; count++) {
            transfers.transfer(random.nextInt(Bank.ACCOUNTS), random.nextInt(Bank.ACCOUNTS));
          }
          return count;
        };
    ExecutorService threads = Executors.newFixedThreadPool(callers);
    long count = 0;
    try {
      for (Future<Long> result : threads.invokeAll(Collections.nCopies(callers, caller))) {
        count += result.get();
      }
    } finally {
      threads.shutdown();
    }
    committed += count;
    return count * 1e9 / (System.nanoTime() - began);
  }

  private void checkBooks() {
    List<Long> found =
        List.of(-payers.total(), payees.total(), payers.prepared() + payees.prepared());
    if (!found.equals(List.of(committed, committed, 0L))) {
      throw new IllegalStateException(committed + " transfers, but paid, got, prepared: " + found);
    }
    System.out.println("The books are right after " + committed + " transfers.");
  }
}
