import java.io.BufferedReader;
import java.io.FileReader;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.zip.CRC32;

import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndTimestamp;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteBufferDeserializer;

/**
 * Answers the queries in a file, one a line, with Kafka's own consumer.
 *
 *   time PARTITION TIMESTAMP 0                  prints the offset and timestamp of the first record since then
 *   read_committed PARTITION FIRST LAST         prints the number and the checksum of the records
 *   read_uncommitted PARTITION FIRST LAST       likewise
 *
 * Usage: AnswerQueries HOST:PORT TOPIC FILE
 */
public class AnswerQueries {
    public static void main(String[] args) throws IOException {
        try (var all = consumer(args[0], "read_uncommitted");
             var committed = consumer(args[0], "read_committed");
             var queries = new BufferedReader(new FileReader(args[2]))) {
            for (String line; (line = queries.readLine()) != null;) {
                String[] words = line.split(" ");
                TopicPartition partition = new TopicPartition(args[1], Integer.parseInt(words[1]));
                long first = Long.parseLong(words[2]), last = Long.parseLong(words[3]);
                if (words[0].equals("time")) {
                    OffsetAndTimestamp found = all.offsetsForTimes(Map.of(partition, first)).get(partition);
                    System.out.println("answer " + found.offset() + " " + found.timestamp());
                } else {
                    System.out.println("answer " + scan(words[0].equals("read_committed") ? committed : all, partition, first, last));
                }
            }
        }
    }

    private static KafkaConsumer<ByteBuffer, ByteBuffer> consumer(String address, String isolation) {
        Properties config = new Properties();
        config.put("bootstrap.servers", address);
        config.put("isolation.level", isolation);
        config.put("auto.offset.reset", "none"); // an offset out of range is an exception
        config.put("fetch.max.wait.ms", "50");
        config.put("check.crcs", "false"); // scan has a checksum of its own, which is faster in a young JVM
        config.put("receive.buffer.bytes", "-1");
        return new KafkaConsumer<>(config, new ByteBufferDeserializer(), new ByteBufferDeserializer());
    }

    private static String scan(KafkaConsumer<ByteBuffer, ByteBuffer> consumer, TopicPartition partition, long first, long last) {
        consumer.assign(List.of(partition));
        consumer.seek(partition, first);
        CRC32 sum = new CRC32();
        ByteBuffer numbers = ByteBuffer.allocate(16);
        for (long count = 0;;) {
            var records = consumer.poll(Duration.ofMinutes(2));
            if (records.isEmpty() && records.nextOffsets().isEmpty())
                throw new IllegalStateException("no record of " + partition + " at offset " + consumer.position(partition));
            for (ConsumerRecord<ByteBuffer, ByteBuffer> record : records) {
                count++;
                sum.update(numbers.clear().putLong(record.offset()).putLong(record.timestamp()).flip());
                sum.update(record.key());
                sum.update(record.value());
                if (record.offset() >= last)
                    return count + " " + sum.getValue();
            }
        }
    }
}
