package io.github.seglog.junit;

import io.github.seglog.SeglogBroker;
import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Fills the parameters of type {@link SeglogBroker} in a test class or a test method.
 *
 * <p>Each test gets its own broker, which its {@code @BeforeEach} and {@code @AfterEach} methods get too. If the
 * constructor or a {@code @BeforeAll} method takes a broker, the tests of the class share that one. A method or a nested
 * class with its own annotation never shares the broker of the class around it. A test that fails prints the broker's log.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.TYPE, ElementType.METHOD})
@ExtendWith(SeglogExtension.class)
public @interface WithSeglog {
    /** Topics to create, as {@code name} or {@code name:partitions}. The default is one partition. */
    String[] topics() default {};

    /** Properties of a Kafka broker, as {@code key=value}. */
    String[] settings() default {};

    /** A log directory to serve and keep. Default: a temporary directory that goes with the broker. */
    String directory() default "";
}
