package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.JsonCodec;
import dev.handfast.ProblemException;
import dev.handfast.SagaRun;
import dev.handfast.UnknownOutcomeException;
import dev.handfast.UnreachableException;
import dev.handfast.WithCommit;
import dev.handfast.internal.Internals;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.function.Function;

/**
 * One start of a saga in code: directly, in a transaction, or through the outbox table.
 *
 * @param gid may be null only for the outbox table
 */
record SagaStart<I>(Saga<I> saga, String gid, I input, Map<String, String> labels, Duration delay) {
  <T> T send(Handfast client, Function<SagaRun, T> send) {
    Objects.requireNonNull(gid, "gid");
    InputMapping mapping = mappingWith(client.codec());
    Object tree = mapping.writeWhole(input, inputType());
    SagaRun run = runOf(tree);
    try {
      return send.apply(run);
    } catch (ProblemException e) {
      if (!e.code().equals("other_content") && !e.code().equals("bad_input")) {
        throw e;
      }
      // A request that is repeated after a deployment must find the run that the other code began.
      int first = versionOfRun(client);
      ProblemException refusal = e;
      if (first != saga.version()) {
        try {
          return send.apply(run.version(first));
        } catch (ProblemException again) {
          refusal = again;
        }
      }
      var earlier = new InputMapping(mapping.others(), mapping.isReadByNode(), true);
      Object earlierTree = earlier.write(input, inputType(), "input");
      if (!refusal.code().equals("other_content") || Objects.equals(earlierTree, tree)) {
        throw refusal;
      }
      return send.apply(run.input(earlierTree).version(first));
    }
  }

  SagaRun toRun(JsonCodec codec) {
    Objects.requireNonNull(gid, "gid");
    return runOf(mappingWith(codec).writeWhole(input, inputType()));
  }

  Run insert(WithCommit withCommit) {
    InputMapping mapping = mappingWith(Internals.get().codec(withCommit));
    Object tree = mapping.writeWhole(input, inputType());
    try {
      // The node would report a missing value only after the commit.
      mapping.read(tree, inputType());
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException(
          "the input does not fit saga " + saga + ": " + e.getMessage(), e);
    }
    return withCommit.startSaga(runOf(tree));
  }

  private InputType inputType() {
    return new InputType(saga.inputType);
  }

  private InputMapping mappingWith(JsonCodec codec) {
    return new InputMapping(new CodecValues(codec), path -> isReadByNode(path, codec), false);
  }

  /** Whether the definition names the field of the input that has this path. */
  private boolean isReadByNode(String path, JsonCodec codec) {
    String[] names = path.split("\\.", 3);
    return names.length < 2 || saga.definition(codec).contains("input." + names[1]);
  }

  private SagaRun runOf(Object inputTree) {
    SagaRun run = SagaRun.of(saga.name());
    if (gid != null) {
      run = run.gid(gid);
    }
    run = run.input(inputTree).version(saga.version());
    for (Map.Entry<String, String> label : labels.entrySet()) {
      run = run.label(label.getKey(), label.getValue());
    }
    if (!delay.isZero()) {
      run = run.delay(delay);
    }
    return Internals.get().withHeaders(run, saga.markedRoute());
  }

  /** Returns the saga's version, unless the gid is a run of another version of it. */
  private int versionOfRun(Handfast client) {
    Object label;
    try {
      String path = "/v1/transactions/" + Transport.escape(gid);
      label = Internals.get().send(client, "GET", path, null).get(Wire.Transaction.SAGA);
    } catch (ProblemException | UnreachableException e) {
      if (e instanceof ProblemException problem && problem.status() < 500) {
        return saga.version();
      }
      throw new UnknownOutcomeException(gid, "another version may have it: " + e.getMessage());
    }
    return label instanceof String text && text.startsWith(saga.name() + "@")
        ? Integer.parseInt(text.substring(saga.name().length() + 1))
        : saga.version();
  }
}
