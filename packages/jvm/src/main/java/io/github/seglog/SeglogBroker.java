package io.github.seglog;

import java.io.IOException;
import java.lang.System.Logger.Level;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.TreeMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * A Kafka broker for a test, in a process of its own. It ends with this JVM at the latest.
 *
 * <pre>{@code
 * try (SeglogBroker broker = SeglogBroker.builder().topic("orders", 3).start()) {
 *     Map<String, Object> config = Map.of("bootstrap.servers", broker.bootstrapServers());
 * }
 * }</pre>
 *
 * Any thread may call the methods. Each returns when its effect is in place, or throws {@link BrokerException}.
 */
public final class SeglogBroker implements AutoCloseable {
    private final List<String> resumeCommand;
    private volatile BrokerProcess process;
    private final String bootstrapServers;
    private final String securityProtocol;
    private final List<String> listeners;
    private final Path directory;
    private final boolean temporary;
    private volatile boolean stopped;

    private SeglogBroker(BrokerProcess process, List<String> command) {
        this.process = process;
        Map<?, ?> ready = process.lastAnswer();
        bootstrapServers = (String) ready.get("bootstrap_servers");
        securityProtocol = (String) ready.get("security_protocol");
        listeners = ((List<?>) ready.get("listeners")).stream().map(String.class::cast).toList();
        resumeCommand = Stream.concat(command.stream(), Stream.of("--resume=" + ready.get("resume"))).toList();
        directory = Path.of((String) ready.get("dir"));
        temporary = (Boolean) ready.get("temporary");
        if (ready.get("warnings") instanceof List<?> warnings) {
            for (Object warning : warnings) {
                System.getLogger(SeglogBroker.class.getName()).log(Level.WARNING, "The broker property " + warning);
            }
        }
    }

    /** Starts an empty broker on a free loopback port, and returns it when it is ready. */
    public static SeglogBroker start() {
        return builder().start();
    }

    /** Returns the options of a broker, with their defaults. */
    public static Builder builder() {
        return new Builder();
    }

    /** Returns the path of logtool: the variable SEGLOG_BINARY, or a copy of the program in this platform's jar. */
    public static Path binaryPath() {
        return Logtool.path();
    }

    /** Returns the broker's {@code host:port}. */
    public String bootstrapServers() {
        return bootstrapServers;
    }

    /** Returns what a client of {@link #bootstrapServers} must set as {@code security.protocol}. */
    public String securityProtocol() {
        return securityProtocol;
    }

    /** Returns the {@code host:port} of each listener. The first is {@link #bootstrapServers}. */
    public List<String> listeners() {
        return listeners;
    }

    /** Returns the broker's log directory. */
    public Path directory() {
        return directory;
    }

    /** Returns the id of the broker's process. */
    public long pid() {
        return process.pid();
    }

    /** Returns what the broker has logged so far. */
    public String log() {
        return process.log();
    }

    /** Creates a topic with one partition. */
    public void createTopic(String name) {
        createTopic(name, 1);
    }

    /** Creates a topic. Without this, a client's first use creates it with {@code num.partitions} partitions. */
    public void createTopic(String name, int partitions) {
        createTopic(name, partitions, Map.of());
    }

    /** Creates a topic with settings under Kafka's keys, such as {@code cleanup.policy}. A value can be a collection. */
    public void createTopic(String name, int partitions, Map<String, ?> settings) {
        Map<String, String> texts = new LinkedHashMap<>();
        for (Map.Entry<String, ?> setting : settings.entrySet()) {
            texts.put(setting.getKey(), settingText(setting.getKey(), setting.getValue()));
        }
        call("create_topic", "topic", name, "partitions", partitions, "settings", texts);
    }

    /** Returns the number of partitions of each topic that is not internal. */
    public Map<String, Integer> topics() {
        Map<String, Integer> topics = new TreeMap<>();
        for (Map.Entry<?, ?> topic : ((Map<?, ?>) call("topics").get("topics")).entrySet()) {
            topics.put((String) topic.getKey(), ((Long) topic.getValue()).intValue());
        }
        return topics;
    }

    /** Refuses the next produce requests with NOT_ENOUGH_REPLICAS, which clients retry. */
    public void failProduces(int count) {
        failProduces(count, "NOT_ENOUGH_REPLICAS");
    }

    /** Refuses the next produce requests with an error of Kafka's protocol, and stores none of them. */
    public void failProduces(int count, String error) {
        inject("Produce", count, Fault.error(error));
    }

    /** Refuses the next fetch requests with NOT_LEADER_OR_FOLLOWER, which clients retry. */
    public void failFetches(int count) {
        failFetches(count, "NOT_LEADER_OR_FOLLOWER");
    }

    /** Refuses the next fetch requests. */
    public void failFetches(int count, String error) {
        inject("Fetch", count, Fault.error(error));
    }

    /** Refuses the next offset commits with COORDINATOR_NOT_AVAILABLE, which clients retry. */
    public void failCommits(int count) {
        failCommits(count, "COORDINATOR_NOT_AVAILABLE");
    }

    /** Refuses the next offset commits. */
    public void failCommits(int count, String error) {
        inject("OffsetCommit", count, Fault.error(error));
    }

    /** Stores the next produce requests, but closes the connection instead of answering. */
    public void loseAcks(int count) {
        inject("Produce", count, Fault.dropResponse());
    }

    /**
     * Applies a fault to the next requests of a kind, such as "JoinGroup". This replaces the fault that was planned
     * for that kind, so a count of 0 ends it.
     */
    public void inject(String request, int count, Fault fault) {
        call("inject", "request", request, "count", count,
                "error", fault.error, "delay_ms", milliseconds(fault.delay), "drop_response", fault.dropResponse);
    }

    /** Makes every request wait, until {@code delay(Duration.ZERO)}. */
    public void delay(Duration delay) {
        call("delay", "delay_ms", milliseconds(delay));
    }

    /** Returns how many requests of a kind, such as "Produce", have arrived. */
    public int requests(String request) {
        return ((Long) call("requests", "request", request).get("count")).intValue();
    }

    /** Closes the connections of all clients. They can connect again. */
    public void closeConnections() {
        call("close_connections");
    }

    /** Removes a consumer group with its members and committed offsets. */
    public void forgetGroup(String group) {
        call("forget_group", "group", group);
    }

    /** Stops the broker cleanly, and keeps its data. Connections are refused until {@link #startAgain}. */
    public void shutdown() {
        call("shutdown");
    }

    /** Is like {@link #shutdown}, but acts like a crash: no waiting request is answered, and the next start recovers the logs. */
    public void kill() {
        call("kill");
    }

    /** Starts the broker after {@link #shutdown} or {@link #kill}, with the same address, data and planned faults. */
    public void startAgain() {
        callStart("start_again");
    }

    /** Stops the broker, unless it is down, and starts it again. */
    public void restart() {
        callStart("restart");
    }

    /** Stops the broker for good, and removes its temporary directory. It reports a broker that has crashed. A second call does nothing. */
    public synchronized void stop() {
        if (stopped) {
            return;
        }
        stopped = true;
        int status = process.stop();
        if (status == 0) {
            return;
        }
        BrokerException crash = process.ended(status);
        if (temporary && Files.exists(directory)) { // a killed broker has left it
            try (Stream<Path> files = Files.walk(directory)) {
                files.sorted(Comparator.reverseOrder()).forEach(file -> file.toFile().delete());
            } catch (IOException e) {
                crash.addSuppressed(e);
            }
        }
        throw crash;
    }

    /** Is the same as {@link #stop}. */
    @Override
    public void close() {
        stop();
    }

    /** Runs a command that starts the broker. If a signal has killed the process, it starts another. */
    private synchronized void callStart(String command) {
        try {
            call(command);
        } catch (BrokerException e) {
            if (stopped || !process.canBeReplaced()) {
                throw e;
            }
            process = new BrokerProcess(resumeCommand, process.log());
            process.lastAnswer();
        }
    }

    private Map<?, ?> call(String command, Object... keysAndValues) {
        if (stopped) {
            throw new BrokerException("the broker was stopped");
        }
        Map<String, Object> fields = new LinkedHashMap<>(Map.of("command", command));
        for (int i = 0; i < keysAndValues.length; i += 2) {
            fields.put((String) keysAndValues[i], keysAndValues[i + 1]);
        }
        return process.call(fields);
    }

    private static double milliseconds(Duration time) {
        return time.getSeconds() * 1e3 + time.getNano() / 1e6;
    }

    /** Returns a value as it stands in a properties file. */
    private static String settingText(String key, Object value) {
        if (value instanceof Collection<?> items) {
            return items.stream().map(String::valueOf).collect(Collectors.joining(key.equals("super.users") ? ";" : ","));
        }
        return Objects.requireNonNull(value, "the setting " + key + " is null").toString();
    }

    /** The options of a broker. The program checks their values at the start. */
    public static final class Builder {
        private final Map<String, Integer> topics = new LinkedHashMap<>();
        private final Map<String, String> settings = new LinkedHashMap<>();
        private Path directory;
        private int port;

        private Builder() {}

        /** Creates this topic at the start, unless the directory has it. */
        public Builder topic(String name, int partitions) {
            topics.put(name, partitions);
            return this;
        }

        /** Sets a property of a Kafka broker. A key that has no effect here gives a warning. The value can be a collection. */
        public Builder setting(String key, Object value) {
            settings.put(key, settingText(key, value));
            return this;
        }

        /** Calls {@link #setting} for each entry. */
        public Builder settings(Map<String, ?> all) {
            all.forEach(this::setting);
            return this;
        }

        /** Serves and keeps this log directory. Default: a temporary directory that goes with the broker. */
        public Builder directory(Path directory) {
            this.directory = directory;
            return this;
        }

        /** Gives this loopback port to the first of the property {@code listeners}, which keeps its security. Default: 0, no change. */
        public Builder port(int port) {
            this.port = port;
            return this;
        }

        /** Starts a broker, and returns it when it is ready. */
        public SeglogBroker start() {
            List<String> command = command();
            BrokerProcess process = new BrokerProcess(command, "");
            try {
                SeglogBroker broker = new SeglogBroker(process, command);
                Map<String, Integer> existing = broker.topics(); // in a directory that is kept
                for (Map.Entry<String, Integer> topic : topics.entrySet()) {
                    if (!topic.getValue().equals(existing.get(topic.getKey()))) {
                        broker.createTopic(topic.getKey(), topic.getValue());
                    }
                }
                return broker;
            } catch (RuntimeException e) {
                process.stop();
                throw e;
            }
        }

        private List<String> command() {
            // In a new session the broker outlives a SIGKILL to the JVM's process group, and can remove its directory.
            List<String> command = new ArrayList<>(List.of(binaryPath().toString(), "serve", "--test", "--new-session", "--ignore-unknown"));
            for (Map.Entry<String, String> setting : settings.entrySet()) {
                command.add("--set=" + setting.getKey() + "=" + setting.getValue());
            }
            if (port != 0) {
                command.add("--port=" + port);
            }
            if (directory != null) {
                command.add(directory.toAbsolutePath().toString());
            }
            return command;
        }
    }
}
