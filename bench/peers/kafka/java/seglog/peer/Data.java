package seglog.peer;

import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.MemoryRecordsBuilder;
import org.apache.kafka.common.record.internal.Record;

import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Locale;
import java.util.SplittableRandom;

/**
 * Makes records by their numbers and knows them again. There are so many different ones, made
 * before: only the number is written over, into the end of the key and the beginning of the value.
 * Ten records share a millisecond. One for each thread.
 */
final class Data {
    static final int KEY = 16;
    /** Where the number of its writer begins in that of a record. */
    static final int WRITER_SHIFT = 36;

    private static final long FIRST_TIME = 1_700_000_000_000L;
    private static final int PER_MILLISECOND = 10;
    private static final int RING = 4000;
    private static final int APART = 61; // in the noise
    private static final ByteBuffer NOISE = noise();

    // Value i begins at i * valuesApart of allValues. See use.
    private static ByteBuffer allValues = NOISE;
    private static int valuesApart = APART;
    private static Compression compression = Compression.NONE;

    private final ByteBuffer[] keys = new ByteBuffer[RING];
    private final ByteBuffer[] values = new ByteBuffer[RING];
    private final ByteBuffer encoded;

    Data(int batch, int valueBytes) {
        if (batch < 1 || valueBytes < 2 * Long.BYTES || valueBytes > NOISE.capacity() - RING * APART)
            throw new IllegalArgumentException("batch of " + batch + ", value of " + valueBytes + " bytes");
        for (int i = 0; i < RING; i++) {
            keys[i] = prepared(NOISE, i * APART, KEY);
            values[i] = prepared(allValues, i * valuesApart, valueBytes);
        }
        encoded = ByteBuffer.allocate(61 + batch * (KEY + valueBytes + 24));
    }

    private static ByteBuffer noise() {
        byte[] b = new byte[1 << 20];
        new SplittableRandom(1).nextBytes(b);
        return ByteBuffer.wrap(b);
    }

    /** Chooses the values for the next request: random bytes if codec is null, and otherwise JSON events. */
    static void use(String codec, int valueBytes) {
        compression = codec == null ? Compression.NONE : Compression.of(codec).build();
        allValues = codec == null ? NOISE : events(valueBytes);
        valuesApart = codec == null ? APART : valueBytes;
    }

    /** Events with the fields of those in work/packed.go, each after eight bytes for its number. */
    private static ByteBuffer events(int size) {
        SplittableRandom r = new SplittableRandom(1);
        StringBuilder all = new StringBuilder();
        for (int i = 0; i < RING; i++) {
            String event = String.format(Locale.ROOT, "        {\"event\":\"%s\",\"user\":%d,\"item\":\"SKU-%04d\",\"price\":%d.%02d,"
                    + "\"country\":\"%s\",\"device\":\"%s\",\"member\":%b,\"session\":\"%016x\",\"source\":\"checkout-service\",\"currency\":\"EUR\"}",
                    oneOf(r, "viewed", "viewed", "added", "removed", "ordered"), r.nextInt(1_000_000), r.nextInt(10_000), r.nextInt(200), r.nextInt(100),
                    oneOf(r, "US", "DE", "FR", "GB", "JP", "BR", "IN", "CA"), oneOf(r, "android", "ios", "desktop"), r.nextInt(4) == 0, r.nextLong());
            all.append(event + " ".repeat(size), 0, size);
        }
        return ByteBuffer.wrap(all.toString().getBytes(StandardCharsets.US_ASCII));
    }

    private static String oneOf(SplittableRandom random, String... words) {
        return words[random.nextInt(words.length)];
    }

    private static ByteBuffer prepared(ByteBuffer from, int at, int size) {
        byte[] b = new byte[size];
        from.get(at, b);
        return ByteBuffer.wrap(b);
    }

    /** The time of a record. Each writer begins at the first. */
    static long time(long number) {
        return FIRST_TIME + (number & (1L << WRITER_SHIFT) - 1) / PER_MILLISECOND;
    }

    /** The number of the first record that has the time. */
    static long firstAt(long time) {
        return (time - FIRST_TIME) * PER_MILLISECOND;
    }

    /** Encodes a batch, as a producer does. It is valid until the next call. */
    MemoryRecords encode(long first, int count) {
        encoded.clear();
        MemoryRecordsBuilder builder = MemoryRecords.builder(encoded, compression, TimestampType.CREATE_TIME, 0);
        for (long n = first; n < first + count; n++) {
            int i = (int) (n % RING);
            builder.append(time(n), keys[i].putLong(8, n), values[i].putLong(0, n));
        }
        return builder.build();
    }

    /** The number that a record carries. */
    static long numberOf(Record r) {
        ByteBuffer value = r.value();
        return value.getLong(value.position());
    }

    /** Checks that a record is that of a number: time, key, and the number and last bytes of the value. */
    static void check(Record r, long number) {
        ByteBuffer key = r.key(), value = r.value();
        int noise = (int) (number % RING) * APART;
        if (r.timestamp() != time(number) || key.remaining() != KEY
                || key.getLong(key.position()) != NOISE.getLong(noise) || key.getLong(key.position() + 8) != number
                || value.getLong(value.position()) != number
                || value.getLong(value.limit() - 8) != allValues.getLong((int) (number % RING) * valuesApart + value.remaining() - 8))
            throw new IllegalStateException("number " + number + ": wrong record " + r);
    }
}
