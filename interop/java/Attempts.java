import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Produces and consumes once for each argument. ../secure/clients_test.go has the format. */
public class Attempts {
    public static void main(String[] attempts) {
        var threads = Executors.newFixedThreadPool(4);
        for (String attempt : attempts) {
            String[] a = attempt.split("\t", -1);
            threads.execute(() -> {
                report(a[0], "produce", () -> produce(settings(a), a[8].equals("true")));
                report(a[0], "consume", () -> consume(settings(a)));
            });
        }
        threads.shutdown();
    }

    private static void report(String name, String action, Callable<String> run) {
        String result = "";
        try {
            result = run.call();
        } catch (Exception e) {
            for (Throwable cause = e; cause != null; cause = cause.getCause()) result += cause + " ";
        }
        System.out.print(name + " " + action + ": " + result + "\n");
    }

    private static Properties settings(String[] a) {
        Properties p = new Properties();
        p.put("client.id", a[0]);
        p.put("group.id", a[0]);
        p.put("auto.offset.reset", "earliest");
        p.put("fetch.max.wait.ms", "50");
        p.put("metric.reporters", "");
        p.put("bootstrap.servers", a[1]);
        p.put("security.protocol", a[2]);
        if (!a[3].isEmpty()) {
            String module = a[3].equals("PLAIN") ? "plain.PlainLoginModule" : "scram.ScramLoginModule";
            p.put("sasl.mechanism", a[3]);
            p.put("sasl.jaas.config", "org.apache.kafka.common.security.%s required username=\"%s\" password=\"%s\";".formatted(module, a[4], a[5]));
        }
        p.put("ssl.truststore.type", "PEM");
        p.put("ssl.truststore.location", a[6]);
        if (!a[7].isEmpty()) {
            p.put("ssl.keystore.type", "PEM");
            p.put("ssl.keystore.location", a[7]);
        }
        return p;
    }

    private static String produce(Properties p, boolean forever) throws Exception {
        var producer = new KafkaProducer<>(p, new StringSerializer(), new StringSerializer());
        try {
            while (true) {
                producer.send(new ProducerRecord<>("orders", p.getProperty("client.id"))).get();
                if (!forever) return "stored";
                Thread.sleep(50);
            }
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    private static String consume(Properties p) {
        try (var consumer = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            while (true) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) return record.value();
            }
        }
    }
}
