package example;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.seglog.SeglogBroker;
import io.github.seglog.spring.EmbeddedSeglog;
import io.github.seglog.spring.EmbeddedSeglogBroker;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.admin.AdminClient;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.errors.InvalidConfigurationException;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.errors.TopicAuthorizationException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** The properties are those of a test on Spring's own broker, which sets no listeners. */
@EmbeddedSeglog(topics = "orders", brokerProperties = {
    "listener.security.protocol.map=EXTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms=PLAIN",
    "sasl.mechanism.inter.broker.protocol=PLAIN",
    "listener.name.external.plain.sasl.jaas.config=" + SecurityTest.PLAIN + "user_admin=\"secret\" user_shop=\"secret\";",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:admin",
})
class SecurityTest {
    static final String PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required ";

    static void describeOrders(EmbeddedSeglogBroker broker, String user, String password) {
        broker.adminProperties(Map.of("sasl.mechanism", "PLAIN", "sasl.jaas.config", PLAIN + "username=\"%s\" password=\"%s\";".formatted(user, password)));
        broker.doWithAdmin(admin -> admin.describeTopics(List.of("orders")).allTopicNames().toCompletionStage().toCompletableFuture().join());
    }

    @Test
    void loginsAndRightsApply(EmbeddedSeglogBroker broker) {
        describeOrders(broker, "admin", "secret");
        assertThatThrownBy(() -> describeOrders(broker, "shop", "secret")).hasCauseInstanceOf(TopicAuthorizationException.class);
        assertThatThrownBy(() -> describeOrders(broker, "admin", "wrong")).hasCauseInstanceOf(SaslAuthenticationException.class);
    }

    @Test
    void aFixedPortKeepsTheSecurity() throws Exception {
        int port;
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            port = free.getLocalPort();
        }
        var broker = new EmbeddedSeglogBroker(1, 1, "orders").kafkaPorts(port).brokerProperty("listeners", "SASL_PLAINTEXT://localhost:" + port);
        assertThatThrownBy(broker::afterPropertiesSet).hasMessageContaining("plain.sasl.jaas.config").hasMessageNotContaining("--");

        broker.brokerProperty("listener.name.sasl_plaintext.plain.sasl.jaas.config", PLAIN + "user_shop=\"secret\";").afterPropertiesSet();
        try {
            assertThat(broker.getBrokersAsString()).isEqualTo("127.0.0.1:" + port);
            assertThatThrownBy(() -> broker.doWithAdmin(AdminClient::listTopics)).hasMessageContaining("SASL_PLAINTEXT").hasMessageContaining("adminProperties");
            describeOrders(broker, "shop", "secret");
        } finally {
            broker.destroy();
        }
    }

    @Test
    void addTopicsNeedsNoLogin(@TempDir Path scratch) throws Exception {
        String users = scratch.resolve("users.json").toString();
        Process add = new ProcessBuilder(SeglogBroker.binaryPath().toString(), "users", "add", users, "admin", "--admin").start();
        try (var password = add.outputWriter()) {
            password.write("secret\n");
        }
        assertThat(add.waitFor()).isZero();

        var broker = new EmbeddedSeglogBroker(1, 2).brokerProperty("seglog.users.file", users);
        broker.afterPropertiesSet();
        try {
            broker.addTopics("orders");
            broker.addTopics(new NewTopic("default", Optional.empty(), Optional.empty()), new NewTopic("assigned", Map.of(0, List.of(0))));
            NewTopic wrong = new NewTopic("wrong", 1, (short) 1).configs(Map.of("retention.ms", "soon"));
            assertThat(broker.addTopicsWithResults(wrong).get("wrong")).hasCauseInstanceOf(InvalidConfigurationException.class);
            assertThat(broker.getSeglogBroker().topics()).isEqualTo(Map.of("orders", 2, "default", 2, "assigned", 1));
            describeOrders(broker, "admin", "secret");
        } finally {
            broker.destroy();
        }
    }
}
