package dev.handfast;

import dev.handfast.internal.JsonObject;
import dev.handfast.internal.NodeRequest;
import dev.handfast.internal.Transport;
import dev.handfast.internal.Wire;
import java.util.Collections;
import java.util.HashSet;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Set;
import java.util.TreeSet;

/**
 * One pass over the pages of a list. A page may be empty although others follow. A run that changes
 * meanwhile moves to the first page, so the pass ends with those that have.
 */
final class RunIterator implements Iterator<RunSummary> {
  private final Transport transport;
  private final Set<String> unchecked = new TreeSet<>();
  private Iterator<JsonObject> lines = Collections.emptyIterator();
  // It is null after the last page.
  private RunFilter nextPage;
  private final Set<String> listed = new HashSet<>();
  private String recheck = "";

  RunIterator(Transport transport, RunFilter filter) {
    this.transport = transport;
    this.nextPage = filter;
  }

  @Override
  public boolean hasNext() {
    while (!lines.hasNext() && nextPage != null) {
      NodeRequest request = NodeRequest.of("GET", nextPage.path(), null);
      JsonObject page = NodeCalls.decode(transport.sendOrFailFast(request), "GET");
      lines =
          page.objects(Wire.TransactionPage.TRANSACTIONS).stream()
              .filter(line -> listed.add(line.text(Wire.TransactionLine.GID)))
              .toList()
              .iterator();
      unchecked.addAll(page.texts(Wire.TransactionPage.UNCHECKED));
      if (recheck.isEmpty()) {
        recheck = page.text(Wire.TransactionPage.RECHECK);
      }
      String after = page.text(Wire.TransactionPage.NEXT);
      if (after.isEmpty()) {
        after = recheck;
        recheck = "";
      }
      nextPage = after.isEmpty() ? null : nextPage.after(after);
    }
    if (!lines.hasNext() && !unchecked.isEmpty()) {
      throw new UnreachableException(
          "the list may lack runs (" + String.join("; ", unchecked) + "): read it again later");
    }
    return lines.hasNext();
  }

  @Override
  public RunSummary next() {
    if (!hasNext()) {
      throw new NoSuchElementException();
    }
    return new RunSummary(lines.next());
  }
}
