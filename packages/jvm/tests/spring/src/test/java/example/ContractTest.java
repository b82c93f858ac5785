package example;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.junit.jupiter.api.Assertions.fail;

import io.github.seglog.spring.EmbeddedSeglog;
import io.github.seglog.spring.EmbeddedSeglogBroker;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.lang.reflect.Method;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.platform.launcher.listeners.TestExecutionSummary;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.context.TestPropertySource;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

/** Runs test classes that rely on what Spring's own broker does. */
class ContractTest {
    static final List<EmbeddedSeglogBroker> SEEN = new ArrayList<>();

    final ByteArrayOutputStream printed = new ByteArrayOutputStream();

    static class Empty {}

    @SpringJUnitConfig(Empty.class)
    @TestPropertySource(properties = "topic=orders")
    @EmbeddedSeglog(topics = "${topic}", partitions = 3, bootstrapServersProperty = "my.servers", brokerPropertiesLocation = "classpath:broker.properties",
            brokerProperties = {"num.partitions=5", "listeners=EXTERNAL://localhost:0,CONTROLLER://localhost:0", "port=9092", "log.dir=kept", ""})
    static class WithAttributes {
        @Autowired
        @Qualifier("embeddedKafka")
        EmbeddedSeglogBroker broker;

        @Test
        void applyAll(@Autowired Environment environment) throws Exception {
            SEEN.add(broker);
            assertThat(broker.getSeglogBroker().topics()).isEqualTo(Map.of("orders", 3));
            assertThat(broker.getSeglogBroker().directory().toString()).doesNotContain("kept");
            assertThat(environment.getProperty("my.servers")).isEqualTo(broker.getBrokersAsString());
            assertThat(environment.getProperty("spring.embedded.kafka.brokers")).isEqualTo(broker.getBrokersAsString());
            try (AdminClient admin = AdminClient.create(Map.<String, Object>of("bootstrap.servers", broker.getBrokersAsString()))) {
                var node = new ConfigResource(ConfigResource.Type.BROKER, admin.describeCluster().controller().get().idString());
                Config config = admin.describeConfigs(List.of(node)).all().get().get(node);
                assertThat(config.get("num.partitions").value()).isEqualTo("5");
                assertThat(config.get("auto.create.topics.enable").value()).isEqualTo("false");
            }
        }

        @Nested
        class Inner {
            @Test
            void hasTheSameBroker(@Autowired EmbeddedKafkaBroker own) {
                assertThat(own).isSameAs(broker);
            }
        }
    }

    static class WithEqualAttributes extends WithAttributes {}

    @EmbeddedSeglog(topics = "orders")
    static class WithoutContext {
        @BeforeAll
        static void start(EmbeddedSeglogBroker broker) {
            SEEN.add(broker);
            assertThat(System.getProperty("spring.kafka.bootstrap-servers")).isEqualTo(broker.getBrokersAsString());
        }

        @Test
        void worksWithSpringsHelpers(EmbeddedKafkaBroker broker) throws Exception {
            assertThat(broker.getPartitionsPerTopic()).isEqualTo(2);
            broker.addTopics(new NewTopic("users", 4, (short) 1));
            assertThatThrownBy(() -> broker.addTopics(new NewTopic("copied", 1, (short) 2))).hasMessageContaining("replication factor");
            assertThat(broker.getTopics()).containsExactlyInAnyOrder("orders", "users");
            assertThat(broker.addTopicsWithResults("orders").get("orders")).hasCauseInstanceOf(TopicExistsException.class);

            Map<String, Object> config = Map.of("bootstrap.servers", broker.getBrokersAsString(), "group.id", "billing");
            try (var producer = new KafkaProducer<>(KafkaTestUtils.producerProps(broker), new StringSerializer(), new StringSerializer())) {
                for (boolean seekToEnd : List.of(false, true)) {
                    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                        producer.send(new ProducerRecord<>("orders", "before")).get();
                        broker.consumeFromAnEmbeddedTopic(consumer, seekToEnd, "orders");
                        if (seekToEnd) {
                            producer.send(new ProducerRecord<>("orders", "after")).get();
                        }
                        assertThat(KafkaTestUtils.getSingleRecord(consumer, "orders").value()).isEqualTo(seekToEnd ? "after" : "before");
                        assertThatThrownBy(() -> broker.consumeFromAnEmbeddedTopic(consumer, "unknown")).hasMessageContaining("[unknown]");
                    }
                }
            }
        }
    }

    @EmbeddedSeglog(topics = "without-context")
    static class FailsWithoutContext {
        @Test
        void test() {
            fail("on purpose");
        }
    }

    @SpringJUnitConfig(Empty.class)
    @EmbeddedSeglog(topics = "with-context")
    static class FailsWithContext extends FailsWithoutContext {}

    @SpringJUnitConfig(Empty.class)
    @EmbeddedSeglog(2)
    static class TwoBrokers extends FailsWithoutContext {}

    @EmbeddedSeglog(brokerProperties = "log.retention.ms=soon")
    static class WrongValue extends FailsWithoutContext {}

    static class BrokenConfiguration {
        @Bean
        String broken(EmbeddedSeglogBroker broker) {
            SEEN.add(broker);
            throw new IllegalStateException("on purpose");
        }
    }

    @SpringJUnitConfig(BrokenConfiguration.class)
    @EmbeddedSeglog
    static class BrokenContext extends FailsWithoutContext {}

    TestExecutionSummary run(Class<?> tests) {
        SummaryGeneratingListener listener = new SummaryGeneratingListener();
        PrintStream errors = System.err;
        System.setErr(new PrintStream(printed, true));
        try {
            LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(tests)).build(), listener);
        } finally {
            System.setErr(errors);
        }
        return listener.getSummary();
    }

    void passes(Class<?> tests, int count) {
        TestExecutionSummary summary = run(tests);
        summary.getFailures().forEach(failure -> fail(failure.getException()));
        assertThat(summary.getTestsSucceededCount()).isEqualTo(count);
    }

    Throwable failureOf(Class<?> tests) {
        return run(tests).getFailures().get(0).getException();
    }

    @Test
    void noServerOfKafkaIsOnTheClassPath() {
        List<String> jars = List.of(System.getProperty("java.class.path").split(":"));
        assertThat(jars).filteredOn(jar -> jar.contains("/org/apache/kafka/")).singleElement().asString().contains("/kafka-clients/");
        assertThat(jars).noneMatch(jar -> jar.contains("scala") || jar.contains("zookeeper"));
    }

    @Test
    void theAnnotationHasSpringsAttributes() throws Exception {
        for (Method theirs : EmbeddedKafka.class.getDeclaredMethods()) {
            Method ours = EmbeddedSeglog.class.getMethod(theirs.getName());
            assertThat(ours.getReturnType()).isEqualTo(theirs.getReturnType());
            if (!theirs.getName().matches("kraft|zk.*")) { // these have no effect
                assertThat(ours.getDefaultValue()).as(theirs.getName()).isEqualTo(theirs.getDefaultValue());
            }
        }
    }

    @Test
    void aCachedContextKeepsItsOwnBroker() {
        SEEN.clear();
        passes(WithAttributes.class, 2);
        passes(WithoutContext.class, 1); // it changes the system properties
        passes(WithEqualAttributes.class, 2);
        assertThat(SEEN.get(2)).isSameAs(SEEN.get(0));
        assertThat(SEEN.get(1).getSeglogBroker().directory()).doesNotExist();
    }

    @Test
    void aFixedPortIsUsed() throws Exception {
        int port;
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            port = free.getLocalPort();
        }
        EmbeddedKafkaBroker broker = new EmbeddedSeglogBroker(1, 1).kafkaPorts(port);
        broker.afterPropertiesSet();
        broker.afterPropertiesSet();
        assertThat(broker.getBrokersAsString()).isEqualTo("127.0.0.1:" + port);
        broker.destroy();
    }

    @Test
    void aFailedTestShowsTheLog() {
        run(FailsWithoutContext.class);
        run(FailsWithContext.class);
        assertThat(printed.toString()).containsOnlyOnce("topic=without-context").containsOnlyOnce("topic=with-context");
    }

    @Test
    void aFailedStartNamesItsCauseAndLeavesNoBroker() {
        assertThat(failureOf(TwoBrokers.class)).hasStackTraceContaining("count is 2, but seglog is a cluster of one broker");
        assertThat(failureOf(WrongValue.class)).hasStackTraceContaining("log.retention.ms is \"soon\"");
        SEEN.clear();
        assertThat(failureOf(BrokenContext.class)).hasStackTraceContaining("on purpose");
        assertThat(SEEN.get(0).getSeglogBroker().directory()).doesNotExist();
    }
}
