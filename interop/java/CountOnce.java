import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/**
 * Counts words with exactly_once_v2, through a repartition topic and a state store. It
 * emits every step of every count. Arguments: the address and a directory for the state.
 */
public class CountOnce {
    public static void main(String[] args) {
        var config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        config.put("application.id", "count-once");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("statestore.cache.max.bytes", 0);
        config.put("commit.interval.ms", 500);
        config.put("transaction.timeout.ms", 60000);
        config.put("session.timeout.ms", 3000);
        config.put("heartbeat.interval.ms", 100);
        var builder = new StreamsBuilder();
        builder.<String, String>stream("words").groupBy((key, word) -> word).count()
            .toStream().mapValues((word, count) -> word + " " + count).to("counts");
        new KafkaStreams(builder.build(), config).start();
    }
}
