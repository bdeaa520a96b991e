import io.debezium.engine.ChangeEvent;
import io.debezium.engine.DebeziumEngine;
import io.debezium.engine.format.Json;
import io.debezium.engine.format.KeyValueHeaderChangeEventFormat;
import java.io.FileReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Runs Debezium's engine with the settings in a file, and gives its records to Kafka. */
public class OutboxRouter {
  public static void main(String[] arguments) throws Exception {
    var settings = new Properties();
    settings.load(new FileReader(arguments[0]));
    Map<String, Object> kafka =
        Map.of("bootstrap.servers", arguments[1], "enable.metrics.push", false);
    var producer = new KafkaProducer<>(kafka, new StringSerializer(), new StringSerializer());
    var formats = KeyValueHeaderChangeEventFormat.of(Json.class, Json.class, Json.class);
    DebeziumEngine.create(formats)
        .using(settings)
        .using((isWell, message, error) -> exit(message + ": " + error))
        .notifying(event -> producer.send(record(event)))
        .build()
        .run();
  }

  static ProducerRecord<String, String> record(ChangeEvent<String, String> event) {
    var record = new ProducerRecord<>(event.destination(), event.key(), event.value());
    for (var header : event.<String>headers()) {
      if (header.getValue() != null) {
        record.headers().add(header.getKey(), header.getValue().getBytes(StandardCharsets.UTF_8));
      }
    }
    return record;
  }

  static void exit(String why) {
    System.err.println(why);
    System.exit(1);
  }
}
