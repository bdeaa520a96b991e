package dev.handfast;

import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.Wire;
import dev.handfast.internal.barrier.Outputs;
import dev.handfast.saga.Output;
import java.lang.reflect.Type;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.NullUnmarked;
import org.jspecify.annotations.Nullable;

/** A transaction that has committed. */
@NullMarked
public final class Result {
  /**
   * The rows of a statement.
   *
   * @param columns their names
   * @param rows each with a string, number, boolean, list or null for each column
   */
  public record Rows(List<String> columns, List<List<@Nullable Object>> rows) {}

  private final String gid;
  private final boolean repeated;
  private final JsonObject view;
  private final JsonCodec codec;

  Result(String gid, boolean repeated, JsonObject view, JsonCodec codec) {
    this.gid = gid;
    this.repeated = repeated;
    this.view = view == null ? new JsonObject(Map.of()) : view;
    this.codec = codec;
  }

  /** The name of the transaction. */
  public String gid() {
    return gid;
  }

  /** Whether a block did not run, because an earlier run under its gid did the work. */
  public boolean repeated() {
    return repeated;
  }

  /** The output of a step, wait or reservation, with all digits. It is null if there is none. */
  @NullUnmarked
  public <T> T output(String branch, Class<T> type) {
    return output(branch, (Type) type);
  }

  /** The output as a generic type. */
  @NullUnmarked
  public <T> T output(String branch, Type type) {
    return codec.read(outputJson(branch), type);
  }

  /**
   * The output of a branch of a saga in code, as a later function would get it. It is null if there
   * is none.
   *
   * @throws IllegalStateException if it was too long to be kept, or is erased
   */
  @NullUnmarked
  public <T> T output(Output<T> branch) {
    return read(Json.parse(outputJson(branch.name())), branch);
  }

  /**
   * As {@link #output(Output)}, for a branch with {@code forEach}. It is empty if that was skipped.
   */
  @NullUnmarked
  public <T> List<T> outputs(Output<T> branch) {
    Object tree = Json.parse(outputJson(branch.name()));
    if (tree == null) {
      // The node does not show the outputs of a list that are too long together.
      JsonObject counts = Outcome.branchOf(view, branch.name()).object(Wire.BranchView.ITEMS);
      tree =
          counts != null && counts.number(Wire.ItemsView.DONE) > 0
              ? Json.parse(Outputs.OMITTED)
              : List.of();
    }
    checkIsWhole(tree, branch);
    if (!(tree instanceof List<?> items)) {
      throw new IllegalArgumentException("`" + branch.name() + "` has no forEach: use output()");
    }
    return items.stream().map(item -> read(item, branch)).toList();
  }

  @NullUnmarked
  private <T> T read(Object tree, Output<T> branch) {
    if (tree == null || branch.type() == Void.class || Outputs.isNothing(tree)) {
      return null;
    }
    checkIsWhole(tree, branch);
    return codec.lossless().read(Json.write(tree), branch.type());
  }

  private static void checkIsWhole(Object tree, Output<?> branch) {
    if (Outputs.isOmitted(tree)) {
      throw new IllegalStateException("`" + branch.name() + "`: " + Outputs.WHY_OMITTED);
    }
  }

  private String outputJson(String branch) {
    if (view.flag(Wire.Transaction.ERASED)) {
      throw new IllegalStateException(
          "transaction " + gid + " has committed, but its outputs are erased");
    }
    JsonObject found = Outcome.branchOf(view, branch);
    if (found == null) {
      throw new IllegalArgumentException(
          "the result of transaction " + gid + " has no branch `" + branch + "`");
    }
    return Outcome.outputOf(found);
  }

  /**
   * The rows of a branch's statements with {@link Sql#returns}. The node does not keep rows, so
   * there are none after a block, or if the request was repeated.
   */
  public Optional<List<Rows>> rows(String branch) {
    return Optional.ofNullable(view.object(Wire.Transaction.RESULTS))
        .filter(results -> results.get(branch) != null)
        .map(results -> results.objects(branch).stream().map(Result::rowsOf).toList());
  }

  private static Rows rowsOf(JsonObject set) {
    Stream<List<Object>> rows =
        set.list(Wire.ResultSet.ROWS).stream()
            .map(row -> Collections.unmodifiableList((List<?>) row));
    return new Rows(set.texts(Wire.ResultSet.COLUMNS), rows.toList());
  }

  @Override
  public String toString() {
    return "transaction " + gid + (repeated ? " had committed before" : " has committed");
  }
}
