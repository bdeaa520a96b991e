package booking;

import dev.handfast.service.Refused;
import java.time.Duration;
import java.util.Map;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.http.MediaType;
import org.springframework.http.client.SimpleClientHttpRequestFactory;
import org.springframework.stereotype.Component;
import org.springframework.web.client.RestClient;

/** Somebody else's service. Any failure but a declined card throws, and so is retried. */
@Component
class CardProvider {
  private final RestClient http;

  record Charge(String id) {}

  CardProvider(@Value("${BOOKING_PROVIDER}") String address) {
    var requests = new SimpleClientHttpRequestFactory();
    requests.setConnectTimeout(Duration.ofSeconds(30));
    requests.setReadTimeout(Duration.ofSeconds(30));
    http = RestClient.builder().baseUrl(address).requestFactory(requests).build();
  }

  String charge(String card, int amount, String key) {
    return post("/charges")
        .header("Idempotency-Key", key)
        .body(Map.of("card", card, "amount", amount))
        .retrieve()
        .onStatus(
            status -> status.value() == 402,
            (request, response) -> {
              throw new Refused("card declined");
            })
        .body(Charge.class)
        .id();
  }

  void refund(String key) {
    post("/refunds").body(Map.of("key", key)).retrieve().toBodilessEntity();
  }

  /** It is safe to repeat. */
  void refundTransfer(String charge) {
    post("/refunds").body(Map.of("charge", charge)).retrieve().toBodilessEntity();
  }

  private RestClient.RequestBodySpec post(String path) {
    return http.post().uri(path).contentType(MediaType.APPLICATION_JSON);
  }
}
