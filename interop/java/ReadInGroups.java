import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Arguments: address, topic, last offset. Reads the topic up to that offset in the share
 * group "sharing" and in the KIP-848 group "modern", and prints the offsets each has got.
 */
public class ReadInGroups {
    public static void main(String[] args) throws Exception {
        long last = Long.parseLong(args[2]);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", args[0]))) {
            var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, "sharing"), List.of(earliest))).all().get();
        }
        var text = new StringDeserializer();
        try (var consumer = new KafkaConsumer<>(Map.<String, Object>of("bootstrap.servers", args[0], "group.id", "modern",
                "group.protocol", "consumer", "auto.offset.reset", "earliest"), text, text)) {
            consumer.subscribe(List.of(args[1]));
            read("modern", consumer::poll, last);
            consumer.commitSync();
        }
        try (var consumer = new KafkaShareConsumer<>(Map.<String, Object>of("bootstrap.servers", args[0], "group.id", "sharing"), text, text)) {
            consumer.subscribe(List.of(args[1]));
            read("sharing", consumer::poll, last);
            consumer.commitSync();
        }
    }

    static void read(String group, Function<Duration, ConsumerRecords<String, String>> poll, long last) {
        StringBuilder line = new StringBuilder(group + " got");
        for (long seen = -1; seen < last; ) {
            for (var record : poll.apply(Duration.ofMillis(200))) {
                seen = record.offset();
                line.append(" ").append(seen);
            }
        }
        System.out.println(line + ".");
    }
}
