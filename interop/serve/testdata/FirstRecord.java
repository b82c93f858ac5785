import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** Arguments: address, topic, groups. Prints for each group the time from subscribe to the first record. */
public class FirstRecord {
    public static void main(String[] args) {
        var bytes = new ByteArrayDeserializer();
        for (String group : List.of(args).subList(2, args.length)) {
            try (var consumer = new KafkaShareConsumer<>(Map.<String, Object>of("bootstrap.servers", args[0], "group.id", group), bytes, bytes)) {
                long began = System.nanoTime();
                consumer.subscribe(List.of(args[1]));
                while (consumer.poll(Duration.ofSeconds(1)).isEmpty()) {}
                System.out.println("first record after " + (System.nanoTime() - began) / 1000 + " us");
            }
        }
    }
}
