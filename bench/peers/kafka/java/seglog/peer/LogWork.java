package seglog.peer;

import org.apache.kafka.common.config.TopicConfig;
import org.apache.kafka.common.record.internal.FileRecords;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.MutableRecordBatch;
import org.apache.kafka.common.record.internal.Record;
import org.apache.kafka.server.common.RequestLocal;
import org.apache.kafka.server.common.TransactionVersion;
import org.apache.kafka.server.storage.log.FetchIsolation;
import org.apache.kafka.storage.internals.log.AppendOrigin;
import org.apache.kafka.storage.internals.log.LogStartOffsetIncrementReason;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import org.apache.kafka.storage.internals.log.VerificationGuard;

import java.io.File;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.SplittableRandom;

/** The workloads over a log. */
final class LogWork {
    private static final int FETCH = 1 << 20; // max.partition.fetch.bytes
    private static final long VERIFY_AT_MOST = 200_000;

    private final Store store;
    private UnifiedLog held; // see getAndHold

    LogWork(Store store) {
        this.store = store;
    }

    /** Appends records of its own, in the order of their numbers. */
    private static final class Writer {
        private final UnifiedLog log;
        private final Data data;
        private final RequestLocal local = RequestLocal.withThreadConfinedCaching();
        private final long first;
        private long next;

        Writer(UnifiedLog log, Request r, int thread) {
            this.log = log;
            data = new Data(r.batch(), r.value());
            first = next = (long) thread << Data.WRITER_SHIFT;
        }

        /** Does what a producer does, which is encoding, and a broker: checking, numbering and writing. */
        void append(int count) {
            log.appendAsLeader(data.encode(next, count), 0, AppendOrigin.CLIENT, local, VerificationGuard.SENTINEL,
                    TransactionVersion.TV_UNKNOWN);
            next += count;
        }

        long appended() {
            return next - first;
        }
    }

    /** Appends batches for a time, and syncs each if the request says so. */
    Map<String, Object> append(Request r) throws Exception {
        Writer[] writers = new Writer[Math.max(1, r.threads())];
        try (UnifiedLog log = store.open(r.dir(), Store.settings(r))) {
            Box.Timed t = Box.run(r, r.sync() ? 1 : 16, appends(r), thread -> {
                Writer w = writers[thread] = new Writer(log, r, thread);
                return () -> w.append(r.batch());
            });
            return Driver.timed(t.ops(), t.seconds(), r.batch(), "end", log.logEndOffset(), "bytes", log.size(),
                    "counts", Arrays.stream(writers).mapToLong(Writer::appended).toArray());
        }
    }

    /** How many appends there may be before keys and values have the request's size. */
    private static long appends(Request r) {
        return r.maxBytes() > 0 ? r.maxBytes() / ((long) r.batch() * (Data.KEY + r.value())) + 1 : Long.MAX_VALUE;
    }

    /** Measures each append. */
    Map<String, Object> latency(Request r) throws Exception {
        try (UnifiedLog log = store.open(r.dir(), Store.settings(r))) {
            Writer writer = new Writer(log, r, 0);
            long[] all = new long[1 << 16];
            int n = 0;
            long began = System.nanoTime(), until = began + (long) (r.seconds() * 1e9);
            for (long now = began, limit = appends(r); n == 0 || now < until && n < limit;) {
                writer.append(r.batch());
                long then = System.nanoTime();
                if (n == all.length)
                    all = Arrays.copyOf(all, 2 * n);
                all[n++] = then - now;
                now = System.nanoTime(); // not the copying
            }
            double seconds = (System.nanoTime() - began) / 1e9;
            long[] sorted = Arrays.copyOf(all, n);
            Arrays.sort(sorted);
            return Driver.timed(n, seconds, r.batch(), "end", log.logEndOffset(), "p50_ns", quantile(sorted, 0.5),
                    "p99_ns", quantile(sorted, 0.99), "p999_ns", quantile(sorted, 0.999), "counts", new long[] {writer.appended()});
        }
    }

    private static long quantile(long[] sorted, double q) {
        return sorted.length == 0 ? 0 : sorted[(int) Math.min(sorted.length - 1, (long) (q * sorted.length))];
    }

    /** Makes a log for the others. */
    Map<String, Object> fill(Request r) throws Exception {
        try (UnifiedLog log = store.open(r.dir(), Store.settings(r))) {
            Writer writer = new Writer(log, r, 0);
            long began = System.nanoTime(), ops = 0;
            for (; writer.appended() < r.records(); ops++)
                writer.append((int) Math.min(r.batch(), r.records() - writer.appended()));
            double seconds = (System.nanoTime() - began) / 1e9;
            return Driver.timed(ops, seconds, r.batch(), "end", log.logEndOffset(), "bytes", log.size(),
                    "segments", log.numberOfSegments(), "counts", new long[] {writer.appended()});
        }
    }

    /**
     * Appends so many records in batches, and then single ones until the driver is killed. How many
     * have been appended is kept in a mapped file beside the log, which outlives the process.
     */
    Map<String, Object> write(Request r) throws Exception {
        UnifiedLog log = store.open(r.dir(), Store.settings(r));
        Writer writer = new Writer(log, r, 0);
        try (FileChannel file = FileChannel.open(Path.of(r.dir() + ".acknowledged"), StandardOpenOption.CREATE,
                StandardOpenOption.READ, StandardOpenOption.WRITE)) {
            ByteBuffer acknowledged = file.map(FileChannel.MapMode.READ_WRITE, 0, Long.BYTES);
            while (true) {
                writer.append(writer.appended() < r.records() ? r.batch() : 1);
                acknowledged.putLong(0, writer.appended());
            }
        }
    }

    /**
     * Opens a log again and looks whether it has as many records as each writer has appended, in
     * their order. Of a long log of one writer only beginning and end are read.
     */
    Map<String, Object> verify(Request r) throws Exception {
        long began = System.nanoTime(), total = Arrays.stream(r.counts()).sum();
        long[] seen = new long[r.counts().length];
        try (UnifiedLog log = store.open(r.dir(), Store.settings(r))) {
            if (log.logStartOffset() != 0 || log.logEndOffset() != total)
                throw new IllegalStateException("offsets " + log.logStartOffset() + " to " + log.logEndOffset() + ", want 0 to " + total);
            Reader reader = new Reader(log);
            if (seen.length == 1 && total > VERIFY_AT_MOST) {
                reader.each(0, VERIFY_AT_MOST, Data::check);
                reader.each(total - 1000, total, Data::check);
            } else {
                reader.each(0, total, (record, offset) -> {
                    int writer = (int) (Data.numberOf(record) >>> Data.WRITER_SHIFT);
                    Data.check(record, (long) writer << Data.WRITER_SHIFT | seen[writer]++);
                });
                if (!Arrays.equals(seen, r.counts()))
                    throw new IllegalStateException("records of writers: " + Arrays.toString(seen) + ", want " + Arrays.toString(r.counts()));
            }
            return Driver.timed(1, (System.nanoTime() - began) / 1e9, 1, "end", total);
        }
    }

    /** Reads records at random offsets, with the batch's checksum, which a consumer checks by default. */
    Map<String, Object> get(Request r) throws Exception {
        try (UnifiedLog log = held != null ? held : store.open(r.dir(), Store.settings(r))) {
            held = null;
            return get(r, log);
        }
    }

    /** Does gets, and leaves the log open for the next get. */
    Map<String, Object> getAndHold(Request r) throws Exception {
        held = store.open(r.dir(), Store.settings(r));
        return get(r, held);
    }

    private static Map<String, Object> get(Request r, UnifiedLog log) throws Exception {
        long end = log.logEndOffset();
        Box.Timed t = Box.run(r, 16, thread -> {
            SplittableRandom random = new SplittableRandom(r.seed() + thread);
            Reader reader = new Reader(log);
            long[] next = {random.nextLong(end)};
            return () -> reader.get(r.inOrder() ? next[0]++ % end : random.nextLong(end));
        });
        return Driver.timed(t.ops(), t.seconds(), 1, "end", end);
    }

    /** Looks up the first record at or after random times. */
    Map<String, Object> time(Request r) throws Exception {
        try (UnifiedLog log = store.open(r.dir(), Store.settings(r))) {
            long first = Data.time(0), span = Data.time(log.logEndOffset() - 1) + 1 - first;
            Box.Timed t = Box.run(r, 16, thread -> {
                SplittableRandom random = new SplittableRandom(r.seed() + thread);
                return () -> {
                    long time = first + random.nextLong(span);
                    FileRecords.TimestampAndOffset found = log.fetchOffsetByTimestamp(time, Optional.empty()).timestampAndOffsetOpt().orElseThrow();
                    if (found.timestamp != time || found.offset != Data.firstAt(time))
                        throw new IllegalStateException("time " + time + ": found " + found);
                };
            });
            return Driver.timed(t.ops(), t.seconds(), 1, "end", log.logEndOffset());
        }
    }

    /** Reads all records over and over, checksums included. An op is a record. */
    Map<String, Object> scan(Request r) throws Exception {
        try (UnifiedLog log = store.open(r.dir(), Store.settings(r))) {
            Box.Timed t = Box.run(r, 1, thread -> {
                Reader reader = new Reader(log);
                return reader::scan;
            });
            return Driver.timed(t.ops() * log.logEndOffset(), t.seconds(), 1, "end", log.logEndOffset(), "scans", t.ops());
        }
    }

    /**
     * Opens a log over and over, as after a clean shutdown or after a crash, and reads the last
     * record; closing it is not timed. The first open of all is the cold one. Each has threads of
     * its own, since a log leaves them a checkpoint to write, and the next one must not meet it.
     */
    Map<String, Object> open(Request r) throws Exception {
        long end = 0;
        List<Long> all = new ArrayList<>();
        long warm = System.nanoTime() + (long) (r.warmup() * 1e9), until = warm + (long) (r.seconds() * 1e9);
        long cold = 0, sum = 0;
        do {
            Store own = new Store();
            long began = System.nanoTime();
            UnifiedLog log = own.open(r.dir(), Store.settings(r), !r.unclean());
            end = log.logEndOffset();
            if (end > 0)
                new Reader(log).get(end - 1);
            long took = System.nanoTime() - began;
            log.close();
            own.close();
            if (cold == 0)
                cold = took;
            if (began >= warm) {
                all.add(took);
                sum += took;
            }
        } while (System.nanoTime() < until || all.isEmpty());
        Collections.sort(all);
        return Driver.timed(all.size(), sum / 1e9, 1, "end", end, "cold_ns", cold, "median_ns", all.get(all.size() / 2));
    }

    /**
     * Removes the first half of a log once. Its files are unlinked by a scheduler's thread, after
     * no delay here: visible is when the records are gone, seconds when the files are, too.
     */
    Map<String, Object> drop(Request r) throws Exception {
        Map<String, Object> settings = Store.settings(r);
        settings.put(TopicConfig.FILE_DELETE_DELAY_MS_CONFIG, 0L);
        try (UnifiedLog log = store.open(r.dir(), settings)) {
            long end = log.logEndOffset(), half = end / 2, before = log.numberOfSegments();
            log.updateHighWatermark(end);
            long size = size(r.dir());
            long began = System.nanoTime();
            log.maybeIncrementLogStartOffset(half, LogStartOffsetIncrementReason.ClientRecordDeletion);
            int removed = log.deleteOldSegments();
            long visible = System.nanoTime() - began;
            while (anyRemoved(r.dir()))
                Thread.onSpinWait();
            double seconds = (System.nanoTime() - began) / 1e9;
            long left = size(r.dir());
            if (log.logStartOffset() != half || log.numberOfSegments() != before - removed)
                throw new IllegalStateException("the log begins at " + log.logStartOffset() + " instead of " + half);
            new Reader(log).get(half);
            return Driver.timed(1, seconds, 1, "end", end, "visible_ns", visible, "segments", removed,
                    "freed_percent", Math.max(0, 100.0 * (size - left) / size)); // a small file may have come
        }
    }

    private static long size(String dir) {
        File[] files = new File(dir).listFiles();
        return files == null ? 0 : Arrays.stream(files).mapToLong(File::length).sum();
    }

    private static boolean anyRemoved(String dir) {
        String[] names = new File(dir).list();
        return names == null || Arrays.stream(names).anyMatch(n -> n.endsWith(".deleted"));
    }

    private interface Check {
        void accept(Record record, long offset);
    }

    /** Reads from a log as a fetch and a consumer do: one copy into memory, then checks. */
    private static final class Reader {
        private final UnifiedLog log;
        private ByteBuffer buffer = ByteBuffer.allocate(1 << 16); // grows to the largest fetch

        Reader(UnifiedLog log) {
            this.log = log;
        }

        private MemoryRecords fetch(long offset, int bytes) throws IOException {
            FileRecords file = (FileRecords) log.read(offset, bytes, FetchIsolation.LOG_END, true).records;
            if (file.sizeInBytes() > buffer.capacity())
                buffer = ByteBuffer.allocate(file.sizeInBytes());
            buffer.clear().limit(file.sizeInBytes());
            file.readInto(buffer, 0);
            return MemoryRecords.readableRecords(buffer);
        }

        /** Reads one batch, the least that a log reads at once, and looks for the record in it. */
        void get(long offset) throws IOException {
            for (MutableRecordBatch batch : fetch(offset, 1).batches()) {
                batch.ensureValid();
                for (Record record : batch)
                    if (record.offset() == offset) {
                        Data.check(record, offset);
                        return;
                    }
            }
            throw new IllegalStateException("offset " + offset + " is not to be found");
        }

        void scan() throws IOException {
            each(0, log.logEndOffset(), Data::check);
        }

        /** Reads the records from an offset to another, and a few more to the end of a batch. */
        void each(long from, long to, Check check) throws IOException {
            long next = from;
            while (next < to)
                for (MutableRecordBatch batch : fetch(next, FETCH).batches()) { // steps over a last one that is cut
                    batch.ensureValid();
                    for (Record record : batch) {
                        if (record.offset() < next) // the first batch begins before
                            continue;
                        if (record.offset() != next)
                            throw new IllegalStateException("offset " + record.offset() + ", want " + next);
                        check.accept(record, next++);
                    }
                }
        }
    }
}
