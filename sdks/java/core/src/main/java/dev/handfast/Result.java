package dev.handfast;

import dev.handfast.internal.JsonObject;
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
    JsonObject found = Outcome.branchOf(view, branch);
    if (found == null) {
      throw new IllegalArgumentException(
          "the result of transaction " + gid + " has no branch `" + branch + "`");
    }
    return codec.read(Outcome.outputOf(found), type);
  }

  /**
   * The rows of a branch's statements with {@link Sql#returns}. The node does not keep rows, so
   * there are none after a block, or if the request was repeated.
   */
  public Optional<List<Rows>> rows(String branch) {
    return Optional.ofNullable(view.object("results"))
        .filter(results -> results.get(branch) != null)
        .map(results -> results.objects(branch).stream().map(Result::rowsOf).toList());
  }

  private static Rows rowsOf(JsonObject set) {
    Stream<List<Object>> rows =
        set.list("rows").stream().map(row -> Collections.unmodifiableList((List<?>) row));
    return new Rows(set.texts("columns"), rows.toList());
  }

  @Override
  public String toString() {
    return "transaction " + gid + (repeated ? " had committed before" : " has committed");
  }
}
