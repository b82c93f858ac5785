import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.storage.internals.log.LogConfig;

/**
 * Without arguments, prints Kafka's definition of each setting: scope, name, type, internal and default.
 * With a file of lines "topic|broker TAB key TAB value", prints for each whether Kafka accepts it.
 */
public class KafkaSettings {
    public static void main(String[] args) throws Exception {
        if (args.length == 0) {
            define("topic", LogConfig.configKeys());
            define("broker", KafkaConfig.configDef().configKeys());
            return;
        }
        for (String line : Files.readAllLines(Path.of(args[0]))) {
            String[] fields = line.split("\t", -1);
            System.out.println(accepts(fields[0], fields[1], fields[2]));
        }
    }

    static void define(String scope, Map<String, ConfigDef.ConfigKey> keys) {
        for (ConfigDef.ConfigKey key : keys.values()) {
            String value = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
            System.out.println(String.join("\t", scope, key.name, key.type.name(), "" + key.internalConfig, value));
        }
    }

    static boolean accepts(String scope, String key, String value) {
        Properties props = new Properties();
        if (scope.equals("broker")) {
            props.putAll(Map.of("process.roles", "broker,controller", "node.id", "1", "controller.listener.names", "CONTROLLER",
                "listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093", "controller.quorum.bootstrap.servers", "localhost:9093"));
        }
        props.put(key, value);
        try {
            new LogConfig(scope.equals("broker") ? new KafkaConfig(props, false).extractLogConfigMap() : props);
            return true;
        } catch (RuntimeException e) {
            return false;
        }
    }
}
