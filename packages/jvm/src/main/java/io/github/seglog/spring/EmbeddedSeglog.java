package io.github.seglog.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.core.annotation.AliasFor;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.test.context.aot.DisabledInAotMode;

/**
 * Takes the place of Spring's {@code @EmbeddedKafka}, and has its attributes.
 *
 * <p>A test with a Spring context gets an {@link EmbeddedSeglogBroker} as the bean {@code embeddedKafka}, and
 * <code>${...}</code> is resolved in the topics and properties. A JUnit test without a context gets it as a parameter.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
@DisabledInAotMode
@ExtendWith(WithoutContextExtension.class)
public @interface EmbeddedSeglog {
    /** The same as {@link #count}. */
    @AliasFor("count")
    int value() default 1;

    /** The number of brokers. Any other than 1 is an error, because seglog is a cluster of one broker. */
    @AliasFor("value")
    int count() default 1;

    /** The port of the first listener, which keeps its security. 0 takes that of the property {@code listeners}, or else a free port. */
    int[] ports() default {0};

    /** The partitions of each of the {@link #topics}, and the default of {@code num.partitions}. */
    int partitions() default 2;

    /** Topics to create. */
    String[] topics() default {};

    /** Properties of a Kafka broker, as {@code key=value}. They override those of {@link #brokerPropertiesLocation}. */
    String[] brokerProperties() default {};

    /** A resource with properties of a Kafka broker, such as {@code classpath:broker.properties}. */
    String brokerPropertiesLocation() default "";

    /** The property that gets the broker's address, besides {@code spring.embedded.kafka.brokers}. */
    String bootstrapServersProperty() default EmbeddedSeglogBroker.BOOTSTRAP_SERVERS;

    /** Has no effect: {@code addTopics} needs no client. */
    int adminTimeout() default EmbeddedKafkaBroker.DEFAULT_ADMIN_TIMEOUT;

    /** Has no effect: the broker always stops cleanly. */
    boolean controlledShutdown() default false;

    /** Has no effect. Spring Kafka 3 has this attribute. */
    boolean kraft() default true;

    /** Has no effect. Spring Kafka 3 has this attribute. */
    int zookeeperPort() default 0;

    /** Has no effect. Spring Kafka 3 has this attribute. */
    int zkConnectionTimeout() default 0;

    /** Has no effect. Spring Kafka 3 has this attribute. */
    int zkSessionTimeout() default 0;
}
