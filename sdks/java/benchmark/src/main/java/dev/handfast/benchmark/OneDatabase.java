package dev.handfast.benchmark;

import java.lang.management.ManagementFactory;
import java.util.Arrays;
import java.util.Locale;
import java.util.concurrent.ThreadLocalRandom;

/** Measures transfers inside one database, with Handfast's manager and with Spring's own. */
final class OneDatabase {
  static final double FLOOR = 0.9;
  // There it is a session from the start, since a transaction cannot become one later.
  static final double MARIADB_FLOOR = 0.3;

  // Rounds are short and alternate, so that other load on the machine meets both sides alike.
  private static final int ROUNDS = Integer.getInteger("localRounds", 200);
  private static final int TRANSFERS = 200;

  private OneDatabase() {}

  /** Returns the ratio of the rates. The first half of the rounds only warms the JVM up. */
  static double compare(Transfers handfast, Transfers spring) {
    double[] ratios = new double[ROUNDS];
    long ourProcessorNanos = 0;
    long theirProcessorNanos = 0;
    for (int round = -ROUNDS; round < ROUNDS; round++) {
      Cost ours = measure(handfast);
      Cost theirs = measure(spring);
      if (round >= 0) {
        ratios[round] = (double) theirs.nanos / ours.nanos;
        ourProcessorNanos += ours.processorNanos;
        theirProcessorNanos += theirs.processorNanos;
      }
    }
    Arrays.sort(ratios);
    double microsEach = 1000.0 * ROUNDS * TRANSFERS;
    System.out.printf(
        Locale.ROOT,
        "One database: ratio %.2f; the caller's processor time is %.1f us, and Spring's %.1f us%n",
        ratios[ROUNDS / 2],
        ourProcessorNanos / microsEach,
        theirProcessorNanos / microsEach);
    return ratios[ROUNDS / 2];
  }

  private record Cost(long nanos, long processorNanos) {}

  private static Cost measure(Transfers transfers) {
    var threads = ManagementFactory.getThreadMXBean();
    var random = ThreadLocalRandom.current();
    long began = System.nanoTime();
    long processorBegan = threads.getCurrentThreadCpuTime();
    for (int count = 0; count < TRANSFERS; count++) {
      transfers.transferWithin(random.nextInt(Bank.ACCOUNTS), random.nextInt(Bank.ACCOUNTS));
    }
    return new Cost(System.nanoTime() - began, threads.getCurrentThreadCpuTime() - processorBegan);
  }
}
