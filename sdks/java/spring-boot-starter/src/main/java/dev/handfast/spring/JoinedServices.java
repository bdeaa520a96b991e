package dev.handfast.spring;

import java.net.URI;
import java.util.List;
import org.springframework.util.StringUtils;

/** The services in {@code handfast.join.services}, which get the transaction's ticket. */
record JoinedServices(HandfastTransactionManager manager, List<URI> addresses) {
  JoinedServices {
    for (URI service : addresses) {
      boolean isHttp = "http".equals(service.getScheme()) || "https".equals(service.getScheme());
      if (!isHttp || service.getRawAuthority() == null || service.getRawUserInfo() != null) {
        throw new IllegalArgumentException(
            "`handfast.join.services` takes addresses such as http://ledger:8001/accounts");
      }
    }
  }

  boolean isListed(URI target) {
    return addresses.stream().anyMatch(s -> hasSameOrigin(s, target) && isBelow(s, target));
  }

  static boolean hasSameOrigin(URI one, URI other) {
    return origin(one).equalsIgnoreCase(origin(other));
  }

  /** It reads the authority, because URI finds no host in a name with an underscore. */
  static String origin(URI address) {
    String usualPort = "https".equalsIgnoreCase(address.getScheme()) ? ":443$" : ":80$";
    return (address.getScheme() + "://" + address.getRawAuthority()).replaceFirst(usualPort, "");
  }

  private static boolean isBelow(URI service, URI target) {
    String prefix = StringUtils.trimTrailingCharacter(service.getPath(), '/') + "/";
    return (StringUtils.cleanPath(target.getPath()) + "/").startsWith(prefix);
  }
}
