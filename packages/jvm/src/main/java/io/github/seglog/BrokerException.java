package io.github.seglog;

/** The broker did not start, has refused a command, or has ended. */
public final class BrokerException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final short errorCode;

    BrokerException(String message) {
        this(message, (short) -1);
    }

    BrokerException(String message, short errorCode) {
        super(message);
        this.errorCode = errorCode;
    }

    BrokerException(String message, Throwable cause) {
        super(message, cause);
        errorCode = -1;
    }

    /** Returns the code of Kafka's protocol if the broker has refused to create a topic, and otherwise -1. */
    public short errorCode() {
        return errorCode;
    }
}
