package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.seglog.BrokerException;
import io.github.seglog.SeglogBroker;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** How a broker starts and ends, and what remains of it. These tests need Linux. */
class ProcessTest {
    @TempDir
    Path scratch;

    /** Another JVM. It prints its broker's process id, and ends with its input without stopping the broker. */
    static final class Parent {
        public static void main(String[] args) throws IOException {
            System.out.println(SeglogBroker.builder().setting("port", 9092).setting("num.partitons", 2).start().pid());
            System.in.read();
        }
    }

    /** Starts a Parent in its own process group, with only seglog's core and program on the class path. */
    Process startParent(String... options) throws Exception {
        String classes = Path.of(Parent.class.getProtectionDomain().getCodeSource().getLocation().toURI()).toString();
        List<String> jars = Stream.of(System.getProperty("java.class.path").split(":")).filter(jar -> jar.matches(".*/seglog-(core|logtool)-[^/]*")).toList();
        List<String> command = new ArrayList<>(List.of("setsid", System.getProperty("java.home") + "/bin/java", "-cp", classes + ":" + String.join(":", jars)));
        command.addAll(List.of(options));
        command.add(Parent.class.getName());
        ProcessBuilder builder = new ProcessBuilder(command);
        builder.environment().put("TMPDIR", Files.createDirectories(scratch.resolve("tmp")).toString());
        return builder.start();
    }

    static String errorsOf(Process process) throws Exception {
        process.getOutputStream().close();
        return new String(process.getErrorStream().readAllBytes());
    }

    /** A zombie does not count: in a container, no process may collect the status of an orphan. */
    static boolean runs(long pid) {
        try {
            return !Files.readString(Path.of("/proc/" + pid + "/stat")).contains(") Z ");
        } catch (IOException gone) {
            return false;
        }
    }

    static void awaitEnd(long pid) throws InterruptedException {
        while (runs(pid)) {
            Thread.sleep(10); // a process that is not our child can only be polled
        }
    }

    static List<String> namesIn(Path directory) throws IOException {
        try (Stream<Path> files = Files.walk(directory)) {
            return files.filter(Files::isRegularFile).map(file -> file.getFileName().toString()).sorted().toList();
        }
    }

    static void assertFails(String cause, Executable action) {
        String message = assertThrows(BrokerException.class, action).getMessage();
        assertTrue(message.contains(cause), message);
    }

    @Test
    void noServerOfKafkaIsOnTheClassPath() {
        assertNull(getClass().getResource("/kafka/Kafka.class"));
    }

    @Test
    void aStopLeavesNothingAlsoInAnInterruptedThread() {
        SeglogBroker broker = SeglogBroker.start();
        assertTrue(runs(broker.pid()) && Files.isDirectory(broker.directory()));
        Thread.currentThread().interrupt();
        broker.close();
        assertTrue(Thread.interrupted());
        assertFalse(runs(broker.pid()) || Files.exists(broker.directory()));
        broker.close();
        assertFails("was stopped", broker::topics);
    }

    @Test
    void aKilledBrokerIsReportedAndOnlyATemporaryDirectoryIsRemoved() {
        Path kept = scratch.resolve("a \"b\" \\ <c>");
        for (SeglogBroker.Builder options : List.of(SeglogBroker.builder(), SeglogBroker.builder().directory(kept))) {
            SeglogBroker broker = options.topic("orders", 2).start();
            ProcessHandle.of(broker.pid()).orElseThrow().destroyForcibly();
            assertFails("ended with status 137", broker::topics);
            assertFails("ended with status 137", broker::stop);
            assertEquals(broker.directory().equals(kept), Files.exists(broker.directory()));
        }
        try (SeglogBroker broker = SeglogBroker.builder().directory(kept).topic("orders", 2).start()) {
            assertEquals(Map.of("orders", 2), broker.topics());
        }
        assertFails("already exists", SeglogBroker.builder().directory(kept).topic("orders", 3)::start);
    }

    @Test
    void aFailedStartNamesItsCause() throws IOException {
        assertFails("num.partitions is \"many\"", SeglogBroker.builder().setting("num.partitions", "many")::start);
        assertFails("0 partitions", SeglogBroker.builder().topic("orders", 0)::start);
        assertFails("only loopback", SeglogBroker.builder().setting("listeners", "PLAINTEXT://0.0.0.0:0")::start);
        try (ServerSocket taken = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            assertFails(taken.getLocalPort() + ": bind: address already in use", SeglogBroker.builder().port(taken.getLocalPort())::start);
        }
    }

    @Test
    void eachCallGetsItsOwnAnswer() throws IOException {
        try (SeglogBroker broker = SeglogBroker.builder().directory(scratch).start()) {
            assertFails("NO_SUCH_ERROR", () -> broker.failProduces(1, "NO_SUCH_ERROR"));
            Thread.currentThread().interrupt();
            assertFails("interrupted", broker::topics);
            assertTrue(Thread.interrupted());
            assertFails("\"a\\n\\\"\u00fc\"", () -> broker.createTopic("a\n\"\u00fc"));
            IntStream.range(1, 7).parallel().forEach(n -> {
                broker.createTopic("topic-" + n, n, Map.of("cleanup.policy", List.of("delete", "compact")));
                assertEquals(n, broker.topics().get("topic-" + n));
            });
        }
        assertTrue(Files.readString(scratch.resolve("seglog.topics")).contains("delete,compact"));
    }

    @ParameterizedTest
    @ValueSource(strings = {"forgets to stop", "is killed", "is killed with its group"})
    void theBrokerEndsWithAJvmThat(String end) throws Exception {
        Process parent = startParent();
        long broker = Long.parseLong(parent.inputReader().readLine());
        assertEquals(1, scratch.resolve("tmp").toFile().list().length);
        switch (end) {
            case "is killed" -> parent.destroyForcibly();
            case "is killed with its group" -> assertEquals(0, new ProcessBuilder("/bin/sh", "-c", "kill -9 -" + parent.pid()).start().waitFor());
            default -> parent.getOutputStream().close();
        }
        awaitEnd(broker);
        assertEquals(List.of(), List.of(scratch.resolve("tmp").toFile().list()));
    }

    @Test
    void jvmsThatStartTogetherShareOneCopyOfTheProgram() throws Exception {
        String cache = "-Dseglog.cache.dir=" + scratch.resolve("cache");
        for (Process parent : List.of(startParent(cache), startParent(cache), startParent(cache))) {
            long broker = Long.parseLong(parent.inputReader().readLine());
            String errors = errorsOf(parent);
            assertTrue(errors.contains("port has no effect here") && errors.contains("did you mean num.partitions?"), errors);
            awaitEnd(broker);
        }
        assertEquals(List.of("lock", "logtool"), namesIn(scratch.resolve("cache")));
    }

    @Test
    void aUserWithoutAHomeGetsAPrivateCache() throws Exception {
        String[] options = {"-Dseglog.cache.dir=", "-Duser.home=?", "-Djava.io.tmpdir=" + Files.createDirectory(scratch.resolve("shared"))};
        Process parent = startParent(options);
        long broker = Long.parseLong(parent.inputReader().readLine());
        errorsOf(parent);
        awaitEnd(broker);
        assertEquals(List.of("lock", "logtool"), namesIn(scratch.resolve("shared")));

        assertTrue(scratch.resolve("shared").toFile().listFiles()[0].setWritable(true, false));
        assertTrue(errorsOf(startParent(options)).contains("other users can change"));
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', value = {
        "-Dos.arch=riscv64         | no jar has logtool for Linux on riscv64",
        "-Dseglog.binary=/missing  | (SEGLOG_BINARY names it)",
        "-Dseglog.binary=/bin/echo | /bin/echo is not logtool",
    })
    void aMissingProgramNamesItsCause(String option, String cause) throws Exception {
        String errors = errorsOf(startParent(option));
        assertTrue(errors.contains(cause), errors);
    }

    @Test
    void aMissingJarIsNamed() throws Exception {
        String classes = Path.of(Parent.class.getProtectionDomain().getCodeSource().getLocation().toURI()).toString();
        String core = Path.of(SeglogBroker.class.getProtectionDomain().getCodeSource().getLocation().toURI()).toString();
        String errors = errorsOf(startParent("-cp", classes + ":" + core));
        assertTrue(errors.contains("no logtool for linux-") && errors.contains("io.github.seglog:seglog-logtool"), errors);
    }
}
