package dev.handfast.event;

import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;

/** One pass over pages of events. A page may be empty although others follow. */
abstract class PageIterator implements Iterator<StoredEvent> {
  private Iterator<StoredEvent> events = Collections.emptyIterator();
  private boolean hasEnded;

  /** Returns null after the last page. */
  abstract List<StoredEvent> nextPage();

  @Override
  public final boolean hasNext() {
    while (!events.hasNext() && !hasEnded) {
      List<StoredEvent> page = nextPage();
      hasEnded = page == null;
      events = hasEnded ? Collections.emptyIterator() : page.iterator();
    }
    return events.hasNext();
  }

  @Override
  public final StoredEvent next() {
    if (!hasNext()) {
      throw new NoSuchElementException();
    }
    return events.next();
  }
}
