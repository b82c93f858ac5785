package io.github.seglog.spring;

import io.github.seglog.junit.SeglogExtension;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;

/** Prints the log of a context's broker when a test fails. Spring finds it in spring.factories. */
final class FailureListener implements TestExecutionListener {
    @Override
    public void afterTestMethod(TestContext test) {
        if (test.getTestException() == null || !test.hasApplicationContext() || !SpringVersion.isSupported()) {
            return;
        }
        for (EmbeddedSeglogBroker broker : test.getApplicationContext().getBeansOfType(EmbeddedSeglogBroker.class, false, false).values()) {
            SeglogExtension.reportFailure(test.getTestMethod().getName() + "()", test.getTestException(), broker.getSeglogBroker());
        }
    }
}
