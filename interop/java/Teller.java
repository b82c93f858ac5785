import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Books the transfers of the bank test. Arguments: the address and a transactional id. */
public class Teller {
    private static final int PARTITIONS = 4;

    public static void main(String[] args) {
        var producer = new KafkaProducer<>(
            Map.<String, Object>of("bootstrap.servers", args[0], "transactional.id", args[1]),
            new StringSerializer(), new StringSerializer());
        var consumer = new KafkaConsumer<>(
            Map.<String, Object>of("bootstrap.servers", args[0], "group.id", "bank", "isolation.level", "read_committed",
                "enable.auto.commit", false, "auto.offset.reset", "earliest", "max.poll.records", 10,
                "session.timeout.ms", 2000, "heartbeat.interval.ms", 100, "fetch.max.wait.ms", 20),
            new StringDeserializer(), new StringDeserializer());
        producer.initTransactions();
        consumer.subscribe(List.of("transfers"));
        System.out.println("ready");
        while (true) {
            var records = consumer.poll(Duration.ofMillis(100));
            if (records.isEmpty()) {
                continue;
            }
            producer.beginTransaction();
            try {
                for (var record : records) {
                    String[] t = record.value().split(" "); // id, from, to, amount
                    producer.send(entry(t[0], t[1], "-" + t[3]));
                    producer.send(entry(t[0], t[2], t[3]));
                }
                producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
                producer.flush();
                if (Math.random() >= 0.1) {
                    producer.commitTransaction();
                    continue;
                }
            } catch (KafkaException e) {
                e.printStackTrace();
            }
            producer.abortTransaction(); // ends the process if the producer is fenced
            for (var partition : records.partitions()) {
                consumer.seek(partition, records.records(partition).get(0).offset());
            }
        }
    }

    private static ProducerRecord<String, String> entry(String id, String account, String amount) {
        return new ProducerRecord<>("ledger", Integer.parseInt(account) % PARTITIONS, null, id + " " + account + " " + amount);
    }
}
