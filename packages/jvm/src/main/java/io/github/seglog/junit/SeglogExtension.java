package io.github.seglog.junit;

import io.github.seglog.SeglogBroker;
import java.nio.file.Path;
import java.util.Optional;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.platform.commons.support.AnnotationSupport;
import org.opentest4j.TestAbortedException;

/** The extension of {@link WithSeglog}. With {@code @ExtendWith} alone, the brokers have no topics or settings. */
public final class SeglogExtension implements ParameterResolver, AfterEachCallback, AfterAllCallback {
    private static final ExtensionContext.Namespace NAMESPACE = ExtensionContext.Namespace.create(SeglogExtension.class);
    private static final int LOG_CHARACTERS = 20_000;

    /** A broker, and the test or class at whose end it stops. */
    private record Running(SeglogBroker broker, ExtensionContext owner) {}

    /** JUnit calls this. */
    public SeglogExtension() {}

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == SeglogBroker.class;
    }

    /** A store also finds the values of the contexts around it. So a test gets the broker of its class, if there is one. */
    @Override
    public SeglogBroker resolveParameter(ParameterContext parameter, ExtensionContext context) {
        ExtensionContext annotated = annotatedContext(context);
        ExtensionContext.Store store = context.getStore(NAMESPACE);
        synchronized (context) { // getOrComputeIfAbsent would keep a failure, and throw it again at the end of the test
            Running running = store.get(annotated.getUniqueId(), Running.class);
            if (running == null) {
                running = new Running(start(annotated), context);
                store.put(annotated.getUniqueId(), running);
            }
            return running.broker();
        }
    }

    @Override
    public void afterEach(ExtensionContext context) {
        finish(context);
    }

    @Override
    public void afterAll(ExtensionContext context) {
        finish(context);
    }

    /** Prints the end of a broker's log to the standard error, if a test has failed. The Spring adapter uses it too. */
    public static void reportFailure(String test, Throwable failure, SeglogBroker broker) {
        if (failure != null && !(failure instanceof TestAbortedException)) {
            String log = broker.log();
            int start = log.length() <= LOG_CHARACTERS ? 0 : log.indexOf('\n', log.length() - LOG_CHARACTERS) + 1;
            System.err.println(test + " has failed. The broker at " + broker.bootstrapServers() + " has logged:\n" + log.substring(start));
        }
    }

    private static void finish(ExtensionContext context) {
        Running running = context.getStore(NAMESPACE).get(annotatedContext(context).getUniqueId(), Running.class);
        if (running == null) {
            return;
        }
        if (running.owner().getUniqueId().equals(context.getUniqueId())) {
            running.broker().stop(); // it comes first, so that the log is complete
        }
        reportFailure(context.getDisplayName(), context.getExecutionException().orElse(null), running.broker());
    }

    /** Returns the nearest context with the annotation, or else the root. */
    private static ExtensionContext annotatedContext(ExtensionContext context) {
        return annotation(context).isPresent() ? context : context.getParent().map(SeglogExtension::annotatedContext).orElse(context);
    }

    private static Optional<WithSeglog> annotation(ExtensionContext context) {
        return AnnotationSupport.findAnnotation(context.getElement(), WithSeglog.class);
    }

    private static SeglogBroker start(ExtensionContext annotated) {
        return annotation(annotated).map(SeglogExtension::options).orElseGet(SeglogBroker::builder).start();
    }

    private static SeglogBroker.Builder options(WithSeglog annotation) {
        SeglogBroker.Builder builder = SeglogBroker.builder();
        for (String topic : annotation.topics()) {
            String[] parts = topic.split(":", 2);
            if (parts.length == 2 && !parts[1].matches("[0-9]{1,9}")) {
                throw new ExtensionConfigurationException("@WithSeglog has the topic \"" + topic + "\", want name or name:partitions");
            }
            builder.topic(parts[0], parts.length == 2 ? Integer.parseInt(parts[1]) : 1);
        }
        for (String setting : annotation.settings()) {
            String[] parts = setting.split("=", 2);
            if (parts.length != 2) {
                throw new ExtensionConfigurationException("@WithSeglog has the setting \"" + setting + "\", want key=value");
            }
            builder.setting(parts[0].strip(), parts[1].strip());
        }
        return annotation.directory().isEmpty() ? builder : builder.directory(Path.of(annotation.directory()));
    }
}
