package io.github.seglog.spring;

import java.io.IOException;
import java.io.InputStream;
import java.io.StringReader;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.function.UnaryOperator;
import org.springframework.core.io.DefaultResourceLoader;

/** Starts the broker that an annotation describes. */
final class Annotations {
    private Annotations() {}

    static EmbeddedSeglogBroker start(EmbeddedSeglog annotation, UnaryOperator<String> placeholders) {
        SpringVersion.check();
        String[] topics = Arrays.stream(annotation.topics()).map(placeholders).toArray(String[]::new);
        EmbeddedSeglogBroker broker = new EmbeddedSeglogBroker(annotation.count(), annotation.partitions(), topics)
                .kafkaPorts(annotation.ports())
                .adminTimeout(annotation.adminTimeout())
                .brokerProperties(properties(annotation, placeholders));
        if (!annotation.bootstrapServersProperty().isBlank()) {
            broker.brokerListProperty(annotation.bootstrapServersProperty());
        }
        broker.afterPropertiesSet();
        return broker;
    }

    private static Map<String, String> properties(EmbeddedSeglog annotation, UnaryOperator<String> placeholders) {
        Map<String, String> all = new HashMap<>();
        if (!annotation.brokerPropertiesLocation().isBlank()) {
            String location = placeholders.apply(annotation.brokerPropertiesLocation());
            Properties file = new Properties();
            try (InputStream in = new DefaultResourceLoader().getResource(location).getInputStream()) {
                file.load(new StringReader(decode(in.readAllBytes())));
            } catch (IOException | IllegalArgumentException e) {
                throw new IllegalStateException("cannot read the broker properties in " + location + ": " + e.getMessage(), e);
            }
            file.forEach((key, value) -> all.put((String) key, placeholders.apply((String) value)));
        }
        for (String pair : annotation.brokerProperties()) {
            Properties line = new Properties();
            try {
                line.load(new StringReader(placeholders.apply(pair)));
            } catch (IOException | IllegalArgumentException e) {
                throw new IllegalStateException("cannot read the broker property " + pair + ": " + e.getMessage(), e);
            }
            line.forEach((key, value) -> all.put((String) key, (String) value));
        }
        return all;
    }

    /** Decodes a properties file as Java does, unless a byte order mark names its encoding. */
    private static String decode(byte[] file) {
        String latin = new String(file, StandardCharsets.ISO_8859_1);
        if (latin.startsWith("\u00ef\u00bb\u00bf")) {
            return new String(file, StandardCharsets.UTF_8).substring(1);
        }
        boolean utf16 = latin.startsWith("\u00ff\u00fe") || latin.startsWith("\u00fe\u00ff");
        return utf16 ? new String(file, StandardCharsets.UTF_16) : latin;
    }
}
