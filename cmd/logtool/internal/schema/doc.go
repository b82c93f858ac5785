// Package schema converts between JSON and the formats Avro, Protobuf and JSON Schema. A schema comes from
// a file, from a schema registry, or from the topic in which a registry stores it.
//
// # JSON
//
//   - Avro has Avro's JSON encoding with sorted keys: a union is {"string":"a"}, and a time is a number. A decimal is a string
//     such as "12.50", and NaN is null. A value may be nested 1,000 levels deep, and its JSON may be about 256 times its size.
//     An invalid logical type counts as its base type. After a registry's header, a value of the schema "bytes" has no length.
//   - Protobuf has Protobuf's JSON mapping, with the names of the .proto file and with default values. A schema is text, or a
//     descriptor in Base64. It may import google/protobuf/*, google/type/* and Confluent's own files without a reference.
//     Custom options are ignored, and need no import. An Any whose type is neither well-known nor in the schema or its imports
//     is {"@type":"…","value_base64":"…"}.
//   - JSON Schema has the payload, without validation.
//
// The JSON lacks unknown Protobuf fields, and the bytes of an Avro string that are not UTF-8. That is reported as a loss.
//
// # Which schema counts
//
// The choices are those of Confluent's registry and Java library:
//
//   - For an id in several contexts, it is the context in which the topic's subject has the id, and otherwise the default one.
//   - A reference is in the context of the schema that refers to it, unless it names another.
//   - Of two schemas with one id it is the first, unless that was permanently deleted before the second came. Nothing is
//     encoded with the other. Only _schemas shows that an id has two schemas; a running registry answers with one.
//   - The entry type of a map<K, V> has no message index. Python's library gives it one, and that reading is taken if only it
//     fits the payload.
//
// If the other choice also fits the bytes and the topic, the value is in doubt.
//
// A deleted schema still decodes until compaction removes it. After damage in _schemas, the other schemas still decode, but
// nothing is encoded. A request to a registry may take 3 seconds. An unknown id is cached for 5 seconds, and a schema for a
// minute, or while the registry is unavailable.
//
// # Encoding
//
// A subject means its newest version that is not deleted, which a command looks up once at its start. Null stays null, and so
// does the <null> that cat prints.
//
//   - Avro takes a union's value as cat prints it, in Avro's own form such as {"long":5} for a timestamp, or without a name.
//     A missing field gets its default, and an unknown one is an error. Integers and decimals are never rounded. For the schema
//     "string", text needs no quotes. NaN is "NaN"; append also takes null, with a warning.
//   - A Protobuf schema with several messages needs SUBJECT#MESSAGE, unless the input has schema_name.
//   - JSON Schema validates, as draft 7 unless the schema names another. No schema can refer to a local file or to the network.
//
// These rules apply to records that "logtool cat -o json" has decoded:
//
//   - A key or value that would keep an id with another meaning is refused. Without any subject, append copies the bytes, and
//     warns if _schemas reads them differently.
//   - The stored payload is kept if the new schema reads it as the same JSON. Otherwise a record with decode_loss is refused.
//     Removing that key accepts the loss.
//   - A record keeps its type if the subject has it, even in an earlier version. Otherwise append warns, and it refuses to turn
//     two types into one.
//
// The console's "Edit as JSON" keeps the record's schema, message and header unless the subject is changed. An unedited value
// keeps its bytes.
package schema
