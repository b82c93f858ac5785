package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.seglog.spring.EmbeddedSeglog;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.core.SpringVersion;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.context.junit.jupiter.SpringJUnitConfig;

@SpringJUnitConfig(VersionsTest.Empty.class)
@EmbeddedSeglog(topics = "orders")
class VersionsTest {
    static class Empty {}

    @Test
    void theProjectsVersionsWin() {
        assertTrue(SpringVersion.getVersion().startsWith("6.2."), SpringVersion.getVersion());
        assertEquals("5.11.4", Test.class.getPackage().getImplementationVersion());
    }

    @Test
    void sendsARecord(@Autowired EmbeddedKafkaBroker broker) throws Exception {
        var producers = new DefaultKafkaProducerFactory<Integer, String>(KafkaTestUtils.producerProps(broker));
        assertEquals(0, new KafkaTemplate<>(producers).send("orders", "created").get().getRecordMetadata().offset());
        producers.destroy();
    }
}
