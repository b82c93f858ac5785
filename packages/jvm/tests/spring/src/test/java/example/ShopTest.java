package example;

import static org.assertj.core.api.Assertions.assertThat;

import io.github.seglog.spring.EmbeddedSeglog;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;

@SpringBootTest
@EmbeddedSeglog(topics = "orders")
class ShopTest {
    @Test
    void receivesAnOrder(@Autowired KafkaTemplate<String, String> kafka, @Autowired Shop shop) throws Exception {
        kafka.send("orders", "created");
        assertThat(shop.received.poll(60, TimeUnit.SECONDS)).isEqualTo("created");
    }
}
