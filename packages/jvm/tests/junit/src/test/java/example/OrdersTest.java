package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.github.seglog.SeglogBroker;
import io.github.seglog.junit.WithSeglog;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;

@WithSeglog(topics = "orders:3")
class OrdersTest {
    @Test
    void anOrderSurvivesARefusal(SeglogBroker broker) throws Exception {
        broker.failProduces(2, "NOT_ENOUGH_REPLICAS");

        Map<String, Object> config = Map.of("bootstrap.servers", broker.bootstrapServers());
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "created")).get();
        }
        assertEquals(3, broker.requests("Produce")); // the producer has retried twice
    }
}
