package io.github.seglog.spring;

import io.github.seglog.junit.SeglogExtension;
import java.util.Arrays;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.test.context.junit.jupiter.SpringExtension;

/** Runs the broker of a JUnit class that has {@link EmbeddedSeglog} but no Spring context. */
final class WithoutContextExtension implements BeforeAllCallback, ParameterResolver, AfterEachCallback, AfterAllCallback {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(WithoutContextExtension.class);

    @Override
    public void beforeAll(ExtensionContext context) {
        SpringVersion.check();
        if (owner(context) == context) {
            brokerOf(context); // a test may find it through the system properties alone
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        return (type == EmbeddedKafkaBroker.class || type == EmbeddedSeglogBroker.class) && owner(context) != null;
    }

    @Override
    public EmbeddedSeglogBroker resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return brokerOf(owner(context));
    }

    @Override
    public void afterEach(ExtensionContext context) {
        ExtensionContext owner = owner(context);
        if (owner != null) {
            reportFailure(context, brokerOf(owner));
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        if (!SpringVersion.isSupported()) {
            return; // beforeAll has reported it
        }
        EmbeddedSeglogBroker broker = context.getStore(NAMESPACE).remove(context.getUniqueId(), EmbeddedSeglogBroker.class);
        if (broker != null) {
            broker.destroy();
            reportFailure(context, broker);
        }
    }

    private static void reportFailure(ExtensionContext context, EmbeddedSeglogBroker broker) {
        SeglogExtension.reportFailure(context.getDisplayName(), context.getExecutionException().orElse(null), broker.getSeglogBroker());
    }

    /** Returns the context of the nearest class with the annotation, or null if Spring runs the test. */
    private static ExtensionContext owner(ExtensionContext context) {
        ExtensionContext owner = null;
        for (ExtensionContext outer = context; outer != null; outer = outer.getParent().orElse(null)) {
            if (outer.getElement().orElse(null) instanceof Class<?> type) {
                if (hasSpringContext(type)) {
                    return null;
                }
                if (owner == null && AnnotatedElementUtils.hasAnnotation(type, EmbeddedSeglog.class)) {
                    owner = outer;
                }
            }
        }
        return owner;
    }

    private static boolean hasSpringContext(Class<?> type) {
        return AnnotationSupport.findRepeatableAnnotations(type, ExtendWith.class).stream()
                .flatMap(extendWith -> Arrays.stream(extendWith.value()))
                .anyMatch(SpringExtension.class::isAssignableFrom);
    }

    /** Returns the broker of a class. The first call starts it, before any test of the class runs. */
    private static EmbeddedSeglogBroker brokerOf(ExtensionContext owner) {
        EmbeddedSeglogBroker broker = owner.getStore(NAMESPACE).get(owner.getUniqueId(), EmbeddedSeglogBroker.class);
        if (broker == null) {
            EmbeddedSeglog annotation = AnnotatedElementUtils.findMergedAnnotation(owner.getRequiredTestClass(), EmbeddedSeglog.class);
            broker = Annotations.start(annotation, UnaryOperator.identity());
            owner.getStore(NAMESPACE).put(owner.getUniqueId(), broker);
        }
        return broker;
    }
}
