package io.github.seglog;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** The process of "logtool serve --test". It answers the commands in their order, and ends with its standard input. */
final class BrokerProcess {
    /** The broker disconnects its clients 5 seconds after a stop, so it needs far less than this. */
    private static final int STOP_SECONDS = 60;
    private static final int LOG_CHARACTERS_IN_ERRORS = 4000;
    /** The exit status after a panic, which a restart must not hide. */
    private static final int PANIC = 2;

    private final String program;
    private final Process process;
    private final ByteArrayOutputStream log = new ByteArrayOutputStream();
    private final Thread logReader;
    /** The lines of the standard output, and then an empty value. A thread that waits here can be interrupted. */
    private final BlockingQueue<Optional<String>> answers = new LinkedBlockingQueue<>();
    /** The first line answers no command. It says that the broker is ready. */
    private int unanswered = 1;
    private boolean outputEnded;

    BrokerProcess(List<String> command, String earlierLog) {
        log.writeBytes(earlierLog.getBytes(UTF_8));
        program = command.get(0);
        try {
            process = new ProcessBuilder(command).start(); // it inherits no stream, because Surefire uses the standard output
        } catch (IOException e) {
            String advice = Logtool.option(Logtool.BINARY_VARIABLE) != null
                    ? Logtool.BINARY_VARIABLE + " names it"
                    : "if its file system is mounted with noexec, set " + Logtool.CACHE_VARIABLE + " to another directory";
            throw new BrokerException(e.getMessage() + " (" + advice + ")", e);
        }
        logReader = startDaemon("seglog log", this::readLog);
        startDaemon("seglog answers", this::readAnswers);
    }

    long pid() {
        return process.pid();
    }

    /** Reports whether a call has found the process ended, and not by a panic. */
    synchronized boolean canBeReplaced() {
        return outputEnded && process.exitValue() != PANIC;
    }

    String log() {
        return log.toString(UTF_8);
    }

    synchronized Map<?, ?> call(Map<String, Object> command) {
        try {
            OutputStream input = process.getOutputStream();
            input.write((Json.write(command) + "\n").getBytes(UTF_8));
            input.flush();
        } catch (IOException e) {
            // The missing answer reports that the broker has ended.
        }
        unanswered++;
        return lastAnswer();
    }

    /** Returns the answer to the last command. An interrupt may have left earlier answers unread. */
    synchronized Map<?, ?> lastAnswer() {
        String line = "";
        for (; unanswered > 0 && !outputEnded; unanswered--) {
            try {
                line = answers.take().orElse(null);
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
                throw new BrokerException("interrupted while waiting for the broker", e);
            }
            outputEnded = line == null;
        }
        if (outputEnded) {
            throw ended(stop());
        }
        Map<?, ?> answer = Json.readObject(line);
        if (answer == null || !(answer.get("ok") instanceof Boolean ok)) {
            throw new BrokerException(program + " is not logtool: it printed " + line.substring(0, Math.min(line.length(), 200)));
        }
        if (!ok) {
            throw new BrokerException(String.valueOf(answer.get("error")), answer.get("code") instanceof Long code ? code.shortValue() : (short) -1);
        }
        return answer;
    }

    /** Ends the process, and returns its exit status. It also works in a thread that a timeout has interrupted. */
    int stop() {
        try {
            process.getOutputStream().close();
        } catch (IOException e) {
            // The broker has ended already.
        }
        boolean interrupted = false;
        while (true) {
            try {
                if (!process.waitFor(STOP_SECONDS, TimeUnit.SECONDS)) {
                    process.destroyForcibly().waitFor();
                }
                logReader.join(TimeUnit.SECONDS.toMillis(STOP_SECONDS));
                break;
            } catch (InterruptedException e) {
                interrupted = true;
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
        return process.exitValue();
    }

    BrokerException ended(int status) {
        String text = log().replaceAll("(?m)^try: .*\\R", ""); // that advice is for a command line
        return new BrokerException("the broker has ended with status " + status + ":\n"
                + text.substring(Math.max(0, text.length() - LOG_CHARACTERS_IN_ERRORS)));
    }

    private void readLog() {
        try (InputStream errors = process.getErrorStream()) {
            errors.transferTo(log);
        } catch (IOException e) {
            // destroyForcibly has closed the stream.
        }
    }

    private void readAnswers() {
        try (BufferedReader output = process.inputReader(UTF_8)) {
            for (String line = output.readLine(); line != null; line = output.readLine()) {
                answers.add(Optional.of(line));
            }
        } catch (IOException e) {
            // destroyForcibly has closed the stream.
        }
        answers.add(Optional.empty());
    }

    private static Thread startDaemon(String name, Runnable work) {
        Thread thread = new Thread(work, name);
        thread.setDaemon(true);
        thread.start();
        return thread;
    }
}
