package io.github.seglog;

import java.time.Duration;
import java.util.Objects;

/** What {@link SeglogBroker#inject} does to a request. A fault is immutable. */
public final class Fault {
    final String error;
    final Duration delay;
    final boolean dropResponse;

    private Fault(String error, Duration delay, boolean dropResponse) {
        this.error = error;
        this.delay = Objects.requireNonNull(delay, "delay");
        this.dropResponse = dropResponse;
    }

    /**
     * Refuses the request with an error of Kafka's protocol, such as {@code "NOT_ENOUGH_REPLICAS"}.
     * Only Produce, Fetch and OffsetCommit can get an error.
     */
    public static Fault error(String name) {
        return new Fault(Objects.requireNonNull(name, "name"), Duration.ZERO, false);
    }

    /** Refuses the request with the error of this code. */
    public static Fault error(int code) {
        return error(Integer.toString(code));
    }

    /** Waits before the broker handles the request. */
    public static Fault delay(Duration delay) {
        return new Fault(null, delay, false);
    }

    /** Handles the request, and then closes the connection instead of answering. */
    public static Fault dropResponse() {
        return new Fault(null, Duration.ZERO, true);
    }

    /** Returns this fault, with a delay before it. */
    public Fault after(Duration delay) {
        return new Fault(error, delay, dropResponse);
    }
}
