package io.github.seglog.spring;

import java.util.List;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.MutablePropertySources;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Adds a broker to the Spring context of a test with {@link EmbeddedSeglog}. Spring finds it in spring.factories. */
final class BrokerCustomizerFactory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        EmbeddedSeglog annotation = TestContextAnnotationUtils.findMergedAnnotation(testClass, EmbeddedSeglog.class);
        return annotation == null ? null : new Customizer(annotation);
    }

    /** Spring reuses a context for equal customizers. Two records are equal if their annotations are. */
    private record Customizer(EmbeddedSeglog annotation) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration merged) {
            EmbeddedSeglogBroker broker = Annotations.start(annotation, context.getEnvironment()::resolvePlaceholders);

            // The first disposable bean is destroyed last, after its clients, and also if the context fails to start.
            DefaultSingletonBeanRegistry beans = (DefaultSingletonBeanRegistry) context.getBeanFactory();
            beans.registerSingleton(EmbeddedKafkaBroker.BEAN_NAME, broker);
            beans.registerDisposableBean(EmbeddedKafkaBroker.BEAN_NAME, broker);

            // The system properties have the address of the broker that started last, which may be another test's.
            MutablePropertySources sources = context.getEnvironment().getPropertySources();
            MapPropertySource address = new MapPropertySource(EmbeddedKafkaBroker.BEAN_NAME, broker.addressProperties());
            if (sources.contains(StandardEnvironment.SYSTEM_PROPERTIES_PROPERTY_SOURCE_NAME)) {
                sources.addBefore(StandardEnvironment.SYSTEM_PROPERTIES_PROPERTY_SOURCE_NAME, address);
            } else {
                sources.addLast(address);
            }
        }
    }
}
