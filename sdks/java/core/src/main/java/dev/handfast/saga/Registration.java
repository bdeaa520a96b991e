package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.HandfastException;
import dev.handfast.ProblemException;
import dev.handfast.internal.Internals;
import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Response;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Checks the sagas of a process against the node, and stores the missing ones and changed limits.
 *
 * @param definitions by labels such as {@code order@1}, in the order of their versions
 */
record Registration(Handfast client, Map<String, Definition> definitions) {
  /** With it, a definition matches a stored version that only lacks the edition. */
  static final Map<String, String> NODE_KEYS = Map.of("Handfast-Keys", "node");

  private static final System.Logger LOG = System.getLogger("dev.handfast");

  private static final String CURE_FOR_OLD_VERSION =
      "If versions share the input's type, give the old version its own unchanged copy of that"
          + " type. If a child saga has a new version, let the old parent keep starting the old"
          + " child, and start the new child from a new version of the parent.";

  List<UnservedRuns> run() {
    List<Definition> fresh = new ArrayList<>(definitions.values());
    List<Definition> withOtherLimits = new ArrayList<>();
    List<UnservedRuns> newer = new ArrayList<>();
    List<UnservedRuns> missing = new ArrayList<>();
    for (JsonObject line : list("/v1/sagas")) {
      String name = line.text(Wire.SagaLine.NAME);
      for (Object number : line.list(Wire.SagaLine.VERSIONS)) {
        int version = ((Number) number).intValue();
        Definition own = definitions.get(name + "@" + version);
        if (own != null) {
          JsonObject stored = compare(own);
          if (stored != null) {
            fresh.remove(own);
            if (!limitsIn(stored).equals(limitsIn(JsonObject.of(own.toTree())))) {
              withOtherLimits.add(own);
            }
          }
          continue;
        }
        List<String> gids = openRuns(name + "@" + version);
        List<String> steps = gids.isEmpty() ? List.of() : functionsHere(name, version);
        if (!steps.isEmpty()) {
          var runs = new UnservedRuns(name, version, steps, gids);
          (mayBeServedElsewhere(name, version) ? newer : missing).add(runs);
        }
      }
    }
    if (!missing.isEmpty()) {
      throw new MissingHandlersException(missing);
    }
    checkResources(fresh);
    fresh.forEach(Definition::checkBeforeStoring);
    newer.forEach(runs -> LOG.log(Level.WARNING, "another instance must serve a saga: " + runs));
    fresh.forEach(this::store);
    withOtherLimits.forEach(this::storeLimits);
    return List.copyOf(newer);
  }

  /**
   * Returns the stored definition, or null if it differs and the node would replace it. Throws if
   * it differs in more than the limits of steps.
   */
  private JsonObject compare(Definition own) {
    try {
      // Only the node knows which spellings mean the same.
      return send("POST", pathOf(own) + ":compare", own, NODE_KEYS).object(Wire.Saga.DEFINITION);
    } catch (ProblemException e) {
      if (!e.code().equals("saga_version_taken")) {
        throw e;
      } else if (isNodeForDevelopment()) {
        return null;
      }
      throw Internals.get().withCure(e, CURE_FOR_OLD_VERSION);
    }
  }

  /** The limits in a definition, by the names of their steps. */
  private static Map<String, Object> limitsIn(JsonObject definition) {
    JsonObject defaults = definition.object(Wire.SagaDefinition.DEFAULTS);
    JsonObject steps = defaults == null ? null : defaults.object(Wire.Defaults.STEPS);
    if (steps == null) {
      return Map.of();
    }
    Map<String, Object> limits = new HashMap<>();
    for (String step : steps.map().keySet()) {
      if (steps.object(step).get(Wire.StepOptions.LIMIT) instanceof Map<?, ?> limit) {
        limits.put(step, limit);
      }
    }
    return limits;
  }

  /** A token that may not store sagas gets only a warning, because it may run a stored version. */
  private void storeLimits(Definition definition) {
    try {
      put(definition);
    } catch (ProblemException e) {
      if (e.status() != 403) {
        throw e;
      }
      definition.warn(
          "the node keeps other limits of steps: apply the saga with the role `operate`");
    }
  }

  private boolean isNodeForDevelopment() {
    try {
      return get("/v1/login").flag(Wire.Identity.DEV);
    } catch (HandfastException e) {
      // The refusal of the definition says more.
      return false;
    }
  }

  /**
   * The node would store a saga whose resource it lacks. Stored sagas are not checked, because a
   * token that only runs them may see no resources.
   */
  private void checkResources(List<Definition> fresh) {
    List<Saga<?>> sagas =
        fresh.stream().filter(Definition::hasFunctions).<Saga<?>>map(Definition::saga).toList();
    if (sagas.isEmpty()) {
      return;
    }
    List<String> known =
        list("/v1/resources").stream().map(it -> it.text(Wire.Resource.NAME)).toList();
    for (Saga<?> saga : sagas) {
      if (!known.contains(saga.resource)) {
        throw new IllegalStateException(
            "saga %s has the resource `%s`, which the node lacks or the token may not use:"
                    .formatted(saga, saga.resource)
                + " configure it at the node, or use one of "
                + known);
      }
    }
  }

  private List<JsonObject> list(String path) {
    Response response = Internals.get().transport(client).send(NodeRequest.of("GET", path, null));
    // This response is a list, and only objects can be decoded.
    String body = "{\"items\":" + response.body() + "}";
    var wrapped = new Response(response.status(), body, response.problem(), response.why(), false);
    return Internals.get().decode(wrapped, "GET").objects("items");
  }

  /** The node gives a worker only the versions that it has, so workers may lack any. */
  private boolean mayBeServedElsewhere(String name, int version) {
    return definitions.values().stream().allMatch(own -> own.saga().runsInWorkers())
        || isNewer(name, version);
  }

  private boolean isNewer(String name, int version) {
    return definitions.values().stream()
        .map(Definition::saga)
        .filter(saga -> saga.name().equals(name))
        .mapToInt(Saga::version)
        .max()
        .stream()
        .anyMatch(newest -> version > newest);
  }

  private List<String> openRuns(String label) {
    String path = "/v1/transactions?state=open&limit=5&saga=" + Transport.escape(label);
    for (String after = ""; ; ) {
      JsonObject page = get(path + after);
      List<String> gids =
          page.objects(Wire.TransactionPage.TRANSACTIONS).stream()
              .map(run -> run.text(Wire.TransactionLine.GID))
              .toList();
      if (gids.isEmpty()
          && page.get(Wire.TransactionPage.UNCHECKED) instanceof List<?> away
          && !away.isEmpty()) {
        LOG.log(Level.WARNING, "saga " + label + " may have open runs that were not seen: " + away);
      }
      if (!gids.isEmpty() || !(page.get(Wire.TransactionPage.NEXT) instanceof String next)) {
        return gids;
      }
      after = "&after=" + Transport.escape(next);
    }
  }

  /** Returns the branches of a stored version that call where this process has its functions. */
  private List<String> functionsHere(String name, int version) {
    JsonObject stored = get("/v1/sagas/" + Transport.escape(name) + "?version=" + version);
    List<String> steps = new ArrayList<>();
    for (JsonObject branch :
        stored.object(Wire.Saga.DEFINITION).objects(Wire.SagaDefinition.BRANCHES)) {
      String step = branch.text(Wire.Branch.NAME);
      boolean isWait = branch.text(Wire.Branch.KIND).equals("wait");
      Object route =
          branch.get(isWait ? Wire.Branch.UNDO : Wire.Branch.DO) instanceof Map<?, ?> call
              ? call.get(Wire.CallObject.CALL)
              : null;
      if (definitions.values().stream()
          .map(Definition::saga)
          // Applications that have nothing in common share a resource of workers.
          .filter(saga -> !saga.runsInWorkers() || saga.name().equals(name))
          .filter(saga -> saga.resource.equals(branch.get(Wire.Branch.RESOURCE)))
          .anyMatch(saga -> saga.callOf(name, version, step).equals(route))) {
        steps.add(step);
      }
    }
    return List.copyOf(steps);
  }

  private JsonObject get(String path) {
    return Internals.get().send(client, "GET", path, null);
  }

  private static String pathOf(Definition definition) {
    return "/v1/sagas/" + definition.saga().name();
  }

  private JsonObject put(Definition definition) {
    Map<String, String> headers = new HashMap<>(NODE_KEYS);
    headers.putAll(definition.saga().markedRoute());
    return send("PUT", pathOf(definition), definition, headers);
  }

  private JsonObject send(
      String method, String path, Definition body, Map<String, String> headers) {
    NodeRequest request = NodeRequest.of(method, path, body.toTree()).headers(headers);
    return Internals.get().decode(Internals.get().transport(client).send(request), method);
  }

  private void store(Definition definition) {
    for (JsonObject finding : put(definition).objects(Wire.Saga.FINDINGS)) {
      definition.warn(describe(finding));
    }
  }

  private static String describe(JsonObject finding) {
    String branch = finding.text(Wire.SagaFinding.BRANCH);
    String cure = finding.text(Wire.SagaFinding.BETTER);
    return (branch.isEmpty() ? "" : "branch `" + branch + "`: ")
        + "%s (%s)"
            .formatted(finding.text(Wire.SagaFinding.MESSAGE), finding.text(Wire.SagaFinding.CODE))
        + (cure.isEmpty() ? "" : "; " + cure);
  }
}
