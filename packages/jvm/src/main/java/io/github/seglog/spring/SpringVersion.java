package io.github.seglog.spring;

import org.springframework.kafka.test.EmbeddedKafkaBroker;

/** Before spring-kafka-test 3.1, EmbeddedKafkaBroker was a class, so the JVM cannot load {@link EmbeddedSeglogBroker}. */
final class SpringVersion {
    private SpringVersion() {}

    static boolean isSupported() {
        return EmbeddedKafkaBroker.class.isInterface();
    }

    static void check() {
        if (!isSupported()) {
            throw new IllegalStateException("@EmbeddedSeglog needs Spring Boot 3.2 or later, or spring-kafka-test 3.1 or later."
                    + " With an older version, use @WithSeglog or SeglogBroker, from seglog-junit");
        }
    }
}
