package example;

import static org.junit.Assert.assertEquals;

import io.github.seglog.spring.EmbeddedSeglogBroker;
import java.util.Map;
import org.junit.ClassRule;
import org.junit.Test;
import org.junit.rules.ExternalResource;

/** What takes the place of EmbeddedKafkaRule in JUnit 4. */
public class RuleTest {
    static final EmbeddedSeglogBroker BROKER = new EmbeddedSeglogBroker(1, 2, "orders");

    @ClassRule
    public static final ExternalResource KAFKA = new ExternalResource() {
        @Override protected void before() { BROKER.afterPropertiesSet(); }
        @Override protected void after() { BROKER.destroy(); }
    };

    @Test
    public void theBrokerRuns() {
        assertEquals(Map.of("orders", 2), BROKER.getSeglogBroker().topics());
    }
}
