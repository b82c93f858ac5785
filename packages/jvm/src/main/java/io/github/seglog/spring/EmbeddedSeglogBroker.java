package io.github.seglog.spring;

import io.github.seglog.BrokerException;
import io.github.seglog.SeglogBroker;
import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.protocol.Errors;
import org.springframework.kafka.test.EmbeddedKafkaBroker;

/**
 * A {@link SeglogBroker} as Spring's {@link EmbeddedKafkaBroker}. {@link EmbeddedSeglog} creates one. It also takes
 * the place of {@code EmbeddedKafkaKraftBroker} in a {@code @Bean} method.
 */
public class EmbeddedSeglogBroker implements EmbeddedKafkaBroker {
    static final String BOOTSTRAP_SERVERS = "spring.kafka.bootstrap-servers";
    private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofMinutes(1);

    private final int partitions;
    private final Set<String> topics = ConcurrentHashMap.newKeySet();
    private final Map<String, String> properties = new HashMap<>();
    private String brokerListProperty = BOOTSTRAP_SERVERS;
    private int port;
    private volatile Map<String, ?> adminProperties = Map.of();
    private volatile SeglogBroker broker;

    /** Describes a broker whose topics each have that many partitions. {@code count} must be 1. */
    public EmbeddedSeglogBroker(int count, int partitions, String... topics) {
        if (count != 1) {
            throw new IllegalArgumentException("count is " + count + ", but seglog is a cluster of one broker. Leave count out:"
                    + " the broker accepts any replication factor. A test of failover between brokers needs Kafka");
        }
        this.partitions = partitions;
        if (topics != null) {
            this.topics.addAll(List.of(topics));
        }
    }

    /** Returns the broker itself, which has the faults, {@code restart} and the log. */
    public SeglogBroker getSeglogBroker() {
        if (broker == null) {
            throw new IllegalStateException(BROKER_NEEDED);
        }
        return broker;
    }

    @Override
    public EmbeddedSeglogBroker kafkaPorts(int... ports) {
        if (ports.length != 1) {
            throw new IllegalArgumentException("ports is " + Arrays.toString(ports) + ", but seglog is a cluster of one broker. Give one port");
        }
        port = ports[0];
        return this;
    }

    @Override
    public EmbeddedSeglogBroker brokerProperties(Map<String, String> more) {
        properties.putAll(more);
        return this;
    }

    /** Sets one property of a Kafka broker. */
    public EmbeddedSeglogBroker brokerProperty(String key, Object value) {
        properties.put(key, String.valueOf(value));
        return this;
    }

    @Override
    public EmbeddedSeglogBroker brokerListProperty(String property) {
        brokerListProperty = property;
        return this;
    }

    /** Has no effect: {@code addTopics} needs no client. */
    @Override
    public EmbeddedSeglogBroker adminTimeout(int seconds) {
        return this;
    }

    /** Sets properties for the client of {@link #doWithAdmin}, such as its login. It also works after the start. */
    public EmbeddedSeglogBroker adminProperties(Map<String, ?> properties) {
        adminProperties = Map.copyOf(properties);
        return this;
    }

    /** Starts the broker, and puts its address into the system properties. A second call does nothing. */
    @Override
    public synchronized void afterPropertiesSet() {
        if (broker != null) {
            return;
        }
        SeglogBroker.Builder builder = SeglogBroker.builder().port(port).settings(settings());
        topics.forEach(topic -> builder.topic(topic, partitions));
        broker = builder.start();
        System.getProperties().putAll(addressProperties());
    }

    /** Returns the user's properties, with the defaults of Spring's own broker. */
    private Map<String, String> settings() {
        Map<String, String> settings = new HashMap<>(properties);
        settings.putIfAbsent("num.partitions", Integer.toString(partitions));
        settings.putIfAbsent("group.initial.rebalance.delay.ms", "0");
        // Spring's broker names its listeners EXTERNAL and CONTROLLER, so a test may set only their protocols.
        String protocols = settings.getOrDefault("listener.security.protocol.map", "");
        if (protocols.matches("(?s)(.*[,\\s])?EXTERNAL\\s*:\\s*(SASL|SSL).*")) {
            settings.putIfAbsent("listeners", "EXTERNAL://127.0.0.1:0");
        }
        if ((settings.get("listeners") + protocols).contains("CONTROLLER:")) {
            settings.putIfAbsent("controller.listener.names", "CONTROLLER");
        }
        // Spring's broker ignores these too. A directory that is kept would give a test the records of its last run.
        for (String key : List.of("log.dir", "log.dirs")) {
            if (settings.remove(key) != null) {
                System.getLogger(SeglogBroker.class.getName())
                        .log(Level.WARNING, "The broker property " + key + " has no effect here: the data is in a temporary directory");
            }
        }
        return settings;
    }

    Map<String, Object> addressProperties() {
        Map<String, Object> address = new HashMap<>();
        address.put(SPRING_EMBEDDED_KAFKA_BROKERS, getBrokersAsString());
        address.put(brokerListProperty, getBrokersAsString());
        return address;
    }

    @Override
    public void destroy() {
        if (broker != null) {
            broker.stop();
        }
    }

    @Override
    public String getBrokersAsString() {
        return getSeglogBroker().bootstrapServers();
    }

    @Override
    public Set<String> getTopics() {
        return new HashSet<>(topics);
    }

    @Override
    public int getPartitionsPerTopic() {
        return partitions;
    }

    @Override
    public void addTopics(String... names) {
        throwFirst(addTopicsWithResults(names));
    }

    @Override
    public void addTopics(NewTopic... newTopics) {
        throwFirst(addTopicsWithResults(newTopics));
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(String... names) {
        return create(Arrays.stream(names).distinct().map(name -> new NewTopic(name, partitions, (short) 1)).toList());
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(NewTopic... newTopics) {
        for (NewTopic topic : newTopics) {
            if (topics.contains(topic.name())) {
                throw new IllegalArgumentException("topic already exists: " + topic);
            }
            if (topic.replicationFactor() > 1 || assignments(topic).values().stream().anyMatch(replicas -> replicas.size() > 1)) {
                // Spring's broker refuses this too.
                throw new IllegalArgumentException("one broker does not support the requested replication factor: " + topic);
            }
        }
        return create(List.of(newTopics));
    }

    /** Needs no login and no right. The results have the exceptions of Kafka's client, which tests expect. */
    private Map<String, Exception> create(List<NewTopic> newTopics) {
        Map<String, Exception> results = new HashMap<>();
        for (NewTopic topic : newTopics) {
            topics.add(topic.name()); // Spring's broker also lists a topic that a client has created before
            try {
                getSeglogBroker().createTopic(topic.name(), partitionsOf(topic), Objects.requireNonNullElse(topic.configs(), Map.of()));
                results.put(topic.name(), null);
            } catch (BrokerException e) {
                results.put(topic.name(), new ExecutionException(Errors.forCode(e.errorCode()).exception(e.getMessage())));
            }
        }
        return results;
    }

    private int partitionsOf(NewTopic topic) {
        if (topic.numPartitions() != -1) {
            return topic.numPartitions();
        }
        if (!assignments(topic).isEmpty()) {
            return assignments(topic).size();
        }
        String standard = properties.getOrDefault("num.partitions", "").strip();
        return standard.isEmpty() ? partitions : Integer.parseInt(standard);
    }

    private static Map<Integer, List<Integer>> assignments(NewTopic topic) {
        return Objects.requireNonNullElse(topic.replicasAssignments(), Map.of());
    }

    private static void throwFirst(Map<String, Exception> results) {
        for (Exception failure : results.values()) {
            if (failure != null) {
                throw new KafkaException(failure);
            }
        }
    }

    /** Passes a client of the broker to the callback, and closes it afterwards. */
    public void doWithAdmin(java.util.function.Consumer<AdminClient> callback) {
        doWithAdminFunction(admin -> {
            callback.accept(admin);
            return null;
        });
    }

    /** Is like {@link #doWithAdmin}, and returns the callback's result. */
    public <T> T doWithAdminFunction(Function<AdminClient, T> callback) {
        String protocol = getSeglogBroker().securityProtocol();
        if (!protocol.equals("PLAINTEXT") && adminProperties.isEmpty()) {
            throw new IllegalStateException("the broker has " + protocol + ", so its client needs a login or certificates: call adminProperties first");
        }
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", getBrokersAsString(), "security.protocol", protocol));
        config.putAll(adminProperties);
        try (AdminClient admin = AdminClient.create(config)) {
            return callback.apply(admin);
        }
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
        consumeFromAllEmbeddedTopics(consumer, false);
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(String[]::new));
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
        consumeFromEmbeddedTopics(consumer, false, names);
    }

    /** Subscribes, waits for the assignment, and seeks. The seek also brings back records that the wait has read. */
    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... names) {
        List<String> unknown = Arrays.stream(names).filter(name -> !topics.contains(name)).toList();
        if (!unknown.isEmpty()) {
            throw new IllegalStateException("the topics " + unknown + " are not in embedded topic list " + topics);
        }
        Collection<TopicPartition> assigned = subscribe(consumer, List.of(names));
        if (seekToEnd) {
            consumer.seekToEnd(assigned);
            assigned.forEach(consumer::position); // a seek is lazy, and would pass over the records that the test sends next
        } else {
            consumer.seekToBeginning(assigned);
        }
    }

    private static Collection<TopicPartition> subscribe(Consumer<?, ?> consumer, List<String> names) {
        AtomicReference<Collection<TopicPartition>> assigned = new AtomicReference<>();
        consumer.subscribe(names, new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                assigned.set(partitions);
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
        });
        long start = System.nanoTime();
        while (assigned.get() == null) {
            if (System.nanoTime() - start > ASSIGNMENT_TIMEOUT.toNanos()) {
                throw new IllegalStateException("the consumer got no partitions of " + names + " in " + ASSIGNMENT_TIMEOUT.toSeconds() + " s");
            }
            consumer.poll(Duration.ofMillis(100));
        }
        return assigned.get();
    }
}
