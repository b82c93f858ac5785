package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assertions.fail;

import io.github.seglog.SeglogBroker;
import io.github.seglog.junit.WithSeglog;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.nio.file.Files;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Isolated;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.junit.platform.launcher.listeners.TestExecutionSummary;

/** Runs test classes with the extension, and looks at their brokers afterwards. */
@Isolated
class ExtensionTest {
    static final List<SeglogBroker> SEEN = new CopyOnWriteArrayList<>();

    final ByteArrayOutputStream printed = new ByteArrayOutputStream();

    @WithSeglog(topics = {"orders:2", "users"})
    static class OneForEachTest {
        @RepeatedTest(2)
        void test(SeglogBroker broker) {
            SEEN.add(broker);
            assertEquals(Map.of("orders", 2, "users", 1), broker.topics());
        }
    }

    @WithSeglog
    static class OneForTheClass {
        @BeforeAll
        static void fill(SeglogBroker broker) {
            broker.createTopic("shared");
        }

        @Test
        @WithSeglog(topics = "own")
        void withItsOwnAnnotation(SeglogBroker broker) {
            SEEN.add(broker);
            assertEquals(Set.of("own"), broker.topics().keySet());
        }

        @Nested
        class Inner {
            @RepeatedTest(2)
            void test(SeglogBroker broker) {
                SEEN.add(broker);
                assertEquals(Set.of("shared"), broker.topics().keySet());
            }
        }
    }

    static class Failing {
        @Test
        @WithSeglog(topics = "orders")
        void fails(SeglogBroker broker) {
            fail("on purpose for " + broker.pid());
        }

        @Test
        @WithSeglog(settings = "num.partitions")
        void hasNoValue(SeglogBroker broker) {}
    }

    TestExecutionSummary run(Class<?> tests) {
        SEEN.clear();
        SummaryGeneratingListener listener = new SummaryGeneratingListener();
        PrintStream errors = System.err;
        System.setErr(new PrintStream(printed, true));
        try {
            LauncherFactory.create().execute(LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(tests)).build(), listener);
        } finally {
            System.setErr(errors);
        }
        SEEN.forEach(broker -> assertFalse(Files.exists(broker.directory())));
        return listener.getSummary();
    }

    @Test
    void eachTestGetsABroker() {
        assertEquals(2, run(OneForEachTest.class).getTestsSucceededCount());
        assertEquals(2, new HashSet<>(SEEN).size());
        assertEquals("", printed.toString());
    }

    @Test
    void aClassSharesTheBrokerOfBeforeAll() {
        assertEquals(3, run(OneForTheClass.class).getTestsSucceededCount());
        assertEquals(2, new HashSet<>(SEEN).size());
    }

    @Test
    void aFailedTestShowsTheLog() {
        List<Throwable> failures = run(Failing.class).getFailures().stream().map(TestExecutionSummary.Failure::getException).toList();
        failures.forEach(failure -> assertEquals(0, failure.getSuppressed().length));
        assertTrue(failures.toString().contains("want key=value"), failures.toString());
        assertTrue(printed.toString().contains("msg=\"created a topic\" topic=orders"), printed.toString());
    }
}
