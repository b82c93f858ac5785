package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.seglog.BrokerException;
import io.github.seglog.Fault;
import io.github.seglog.SeglogBroker;
import io.github.seglog.junit.WithSeglog;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.InvalidRecordException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;

/** What Kafka's client sees of each fault. The tests run in parallel, each with its own broker. */
@WithSeglog(topics = "orders")
@Execution(ExecutionMode.CONCURRENT)
class FaultsTest {
    static final TopicPartition ORDERS = new TopicPartition("orders", 0);

    SeglogBroker broker;
    KafkaProducer<String, String> producer;
    KafkaConsumer<String, String> consumer;

    @BeforeEach
    void connect(SeglogBroker broker) {
        this.broker = broker;
        Map<String, Object> config = Map.of(
                "bootstrap.servers", broker.bootstrapServers(), "group.id", "billing", "auto.offset.reset", "earliest", "enable.auto.commit", false);
        producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.assign(List.of(ORDERS));
    }

    @AfterEach
    void disconnect() {
        producer.close();
        consumer.close();
    }

    long send(String value) throws Exception {
        return producer.send(new ProducerRecord<>("orders", value)).get().offset();
    }

    List<String> readAll() {
        List<String> values = new ArrayList<>();
        long end = consumer.endOffsets(List.of(ORDERS)).get(ORDERS);
        while (consumer.position(ORDERS) < end) {
            consumer.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
        }
        return values;
    }

    @Test
    void aRefusedRecordIsNotStored() throws Exception {
        broker.inject("Produce", 1, Fault.error(87));
        assertInstanceOf(InvalidRecordException.class, assertThrows(ExecutionException.class, () -> send("refused")).getCause());
        broker.failProduces(1);
        send("stored");
        assertEquals(List.of("stored"), readAll());
    }

    @Test
    void aRecordWhoseAcknowledgementIsLostIsStoredOnce() throws Exception {
        broker.loseAcks(1);
        send("once");
        assertEquals(2, broker.requests("Produce"));
        assertEquals(List.of("once"), readAll());
    }

    @Test
    void fetchesAndCommitsAreRetried() throws Exception {
        send("one");
        broker.failFetches(2);
        broker.failCommits(2);
        assertEquals(List.of("one"), readAll());
        consumer.commitSync();
        assertTrue(broker.requests("Fetch") >= 3);
        assertEquals(3, broker.requests("OffsetCommit"));

        assertEquals(1, consumer.committed(Set.of(ORDERS)).get(ORDERS).offset());
        broker.forgetGroup("billing");
        assertNull(consumer.committed(Set.of(ORDERS)).get(ORDERS));
    }

    @Test
    void requestsWait() throws Exception {
        Duration delay = Duration.ofMillis(300);
        send("connects");
        for (Runnable plan : List.<Runnable>of(() -> broker.inject("Produce", 1, Fault.delay(delay)), () -> broker.delay(delay))) {
            plan.run();
            long start = System.nanoTime();
            send("late");
            assertTrue(System.nanoTime() - start >= delay.toNanos());
        }
        broker.delay(Duration.ZERO);
    }

    @Test
    void clientsOutlastAShutdownAKillAndASignal() throws Exception {
        send("one");
        for (Runnable end : List.<Runnable>of(broker::shutdown, broker::kill)) {
            end.run();
            var sent = producer.send(new ProducerRecord<>("orders", "meanwhile"));
            assertTrue(assertThrows(BrokerException.class, broker::topics).getMessage().contains("is down"));
            broker.startAgain();
            sent.get();
        }
        ProcessHandle.of(broker.pid()).orElseThrow().destroyForcibly();
        broker.restart();
        send("last");
        assertEquals(List.of("one", "meanwhile", "meanwhile", "last"), readAll());
        assertTrue(assertThrows(BrokerException.class, broker::startAgain).getMessage().contains("is running"));
    }

    @Test
    void clientsGoOnAfterClosedConnectionsAndARestart() throws Exception {
        send("one");
        int handshakes = broker.requests("ApiVersions");
        broker.closeConnections();
        send("two");
        assertTrue(broker.requests("ApiVersions") > handshakes);
        broker.restart();
        send("three");
        assertEquals(List.of("one", "two", "three"), readAll());
    }
}
