import com.fasterxml.jackson.databind.JsonNode;
import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Random;
import java.util.TreeMap;
import java.util.function.BiFunction;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.ObjectSerializationCache;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.protocol.types.Struct;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.protocol.types.Type;
import org.apache.kafka.metadata.MetadataRecordSerde;
import org.apache.kafka.server.common.ApiMessageAndVersion;

/**
 * Prints two records of each type and version of Kafka's metadata topics, one with all fields and one with as
 * few as possible. A line has the topic, the value in hex, and Kafka's JSON for it.
 */
public class MetadataRecords {
    private static final Random RANDOM = new Random(1);

    public static void main(String[] args) throws Exception {
        for (var type : org.apache.kafka.common.metadata.MetadataRecordType.values()) {
            print("__cluster_metadata", type.name(), type.newMetadataRecord(),
                org.apache.kafka.common.metadata.MetadataJsonConverters::writeJson);
        }
        for (var type : org.apache.kafka.server.log.remote.metadata.storage.generated.MetadataRecordType.values()) {
            print("__remote_log_metadata", type.name(), type.newMetadataRecord(),
                org.apache.kafka.server.log.remote.metadata.storage.generated.MetadataJsonConverters::writeJson);
        }
    }

    private static void print(String topic, String name, ApiMessage message, BiFunction<ApiMessage, Short, JsonNode> json) throws Exception {
        Schema[] schemas = (Schema[]) message.getClass().getField("SCHEMAS").get(null);
        for (short version = 0; version < schemas.length; version++) {
            for (boolean full : new boolean[] {true, false}) {
                ByteBuffer fields = ByteBuffer.allocate(4096);
                schemas[version].write(fields, value(schemas[version], full));
                message.read(new ByteBufferAccessor(fields.flip()), version);

                var record = new ApiMessageAndVersion(message, version);
                var cache = new ObjectSerializationCache();
                ByteBuffer framed = ByteBuffer.allocate(MetadataRecordSerde.INSTANCE.recordSize(record, cache));
                MetadataRecordSerde.INSTANCE.write(record, cache, new ByteBufferAccessor(framed));
                System.out.printf("%s\t%s\t{\"type\":\"%s\",\"version\":%d,\"data\":%s}\n",
                    topic, HexFormat.of().formatHex(framed.array()), name, version, json.apply(message, version));
            }
        }
    }

    private static Object value(Type type, boolean full) {
        if (type instanceof Schema schema) {
            Struct struct = new Struct(schema);
            for (BoundField field : schema.fields()) {
                struct.set(field, value(field.def.type, full));
            }
            return struct;
        }
        if (type instanceof TaggedFields tagged) {
            var values = new TreeMap<Integer, Object>();
            if (full) {
                tagged.fields().forEach((tag, field) -> values.put(tag, value(field.type, true)));
            }
            return values;
        }
        if (type.isNullable() && !full) {
            return null;
        }
        if (type.isArray()) {
            Type element = type.arrayElementType().orElseThrow();
            return full ? new Object[] {value(element, true), value(element, false)} : new Object[0];
        }
        return switch (type.toString().replace("COMPACT_", "").replace("NULLABLE_", "")) {
            case "BOOLEAN" -> full;
            case "INT8" -> (byte) RANDOM.nextInt();
            case "INT16" -> (short) RANDOM.nextInt();
            case "UINT16" -> 40000 + RANDOM.nextInt(1000);
            case "INT32" -> RANDOM.nextInt();
            case "INT64" -> RANDOM.nextLong();
            case "FLOAT64" -> full ? 12.5 : 1048576.0;
            case "UUID" -> new Uuid(RANDOM.nextLong(), RANDOM.nextLong());
            case "STRING" -> full ? "<\"é\n" + RANDOM.nextInt(100) : "";
            case "BYTES" -> ByteBuffer.allocate(8).putLong(0, RANDOM.nextLong());
            default -> throw new IllegalArgumentException("no value for " + type);
        };
    }
}
