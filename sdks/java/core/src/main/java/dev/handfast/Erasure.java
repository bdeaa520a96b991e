package dev.handfast;

import java.util.List;
import java.util.Map;
import org.jspecify.annotations.NullMarked;

/**
 * The result of {@link Handfast#erase(String, String)}. An erased run keeps its gid, its outcome
 * and the reason, which should name no person. Erasing needs the role {@code operate}, and is safe
 * to repeat. It throws an {@link UnknownOutcomeException} if data may be left.
 *
 * @param erased the gids that are erased now, or were before; sorted
 * @param unfinished the gids that still have their data, each with the reason; erase them once they
 *     have ended
 */
@NullMarked
public record Erasure(List<String> erased, Map<String, String> unfinished) {}
