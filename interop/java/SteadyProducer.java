import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java producer with its defaults. standby/takeover_test.go describes the arguments and the output. */
public class SteadyProducer {
    public static void main(String[] args) throws InterruptedException {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0]);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (long n = 0; ; n++) {
                String result = "acknowledged";
                try {
                    producer.send(new ProducerRecord<>(args[1], Long.toString(n))).get();
                } catch (ExecutionException e) {
                    result = "failed";
                }
                System.out.println(result + " " + n + " " + System.currentTimeMillis());
                Thread.sleep(20);
            }
        }
    }
}
