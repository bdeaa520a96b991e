package dev.handfast.saga;

import dev.handfast.Handfast;
import dev.handfast.internal.Internals;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;

/** Says once for a worker or a route which of its sagas, or its client, lack an edition. */
final class EditionNotice {
  private static final System.Logger LOG = System.getLogger("dev.handfast");

  private final AtomicBoolean isLogged = new AtomicBoolean();

  void log(Handfast client, Collection<Definition> definitions) {
    List<Saga<?>> sagas = definitions.stream().<Saga<?>>map(Definition::saga).toList();
    List<String> lacking = new ArrayList<>();
    sagas.stream().filter(it -> it.edition.isNone()).forEach(it -> lacking.add(it.toString()));
    if (Internals.get().edition(client).isNone() && !sagas.isEmpty()) {
      String ofSagas = lacking.size() == 1 ? "its client" : "their client";
      lacking.add(lacking.isEmpty() ? "the client of " + sagas.get(0) : ofSagas);
    }
    if (lacking.isEmpty() || isLogged.getAndSet(true)) {
      return;
    }
    String last = lacking.remove(lacking.size() - 1);
    String start =
        lacking.isEmpty()
            ? last + " has no edition, so it keeps"
            : String.join(", ", lacking) + " and " + last + " have no edition, so they keep";
    LOG.log(Level.INFO, start + " the older defaults: see \"Editions\" in the manual");
  }
}
