import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import kafka.server.KafkaConfig;
import kafka.server.KafkaRaftServer;
import kafka.tools.StorageTool;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.Time;

/**
 * Runs a broker and its clients briefly, so that the JVM can list the classes that most tests load.
 * The arguments are the broker's server.properties and its address.
 */
public class LoadClasses {
    public static void main(String[] args) throws Exception {
        StorageTool.execute(new String[] {"format", "-t", "c2VnbG9nLWludGVyb3AtMQ", "-c", args[0]}, System.out);
        Properties settings = new Properties();
        settings.load(Files.newBufferedReader(Path.of(args[0])));
        new KafkaRaftServer(KafkaConfig.fromProps(settings), Time.SYSTEM).startup();

        Map<String, Object> client = Map.of("bootstrap.servers", args[1], "group.id", "g", "auto.offset.reset", "earliest");
        Admin.create(client).createTopics(List.of(new NewTopic("t", 1, (short) 1))).all().get();
        new KafkaProducer<>(client, new StringSerializer(), new StringSerializer()).send(new ProducerRecord<>("t", "v")).get();
        KafkaConsumer<String, String> consumer = new KafkaConsumer<>(client, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("t"));
        consumer.poll(Duration.ofSeconds(30));
        consumer.close();
        System.exit(0);
    }
}
