// Package decoding shows keys and values as JSON: those with a schema, and those of internal topics. It
// finds the schemas, and has the flags for that. cat, append and the console share it.
//
// What cannot be decoded causes a warning, or with --registry or --schema the exit status 1. Without a registry or _schemas,
// nothing is marked. With several log directories, _schemas may be in another one with the same cluster.id.
//
// # Headers and plain numbers
//
// A big-endian 64-bit number can look like a registry's header. Keys and values are judged separately. They are taken to have
// headers if the registry has the subject TOPIC-key or TOPIC-value. They also are if one of them decodes and does not have the
// size of a few numbers: 8, 12, 16, 20 or 24 bytes. The first and the last 100 records of the partition are the sample for this.
//
// Otherwise each is judged alone, by its size. What does not pass is shown and searched as it is stored, without a mark.
//
//   - With 8 bytes, it has a header if all of that size in the sample decode, and the subject is named after the record type.
//     With --registry it is enough that they all decode, and that it is a value or has a record type.
//   - With 12, 16, 20 or 24 bytes, it has a header if it decodes, as do at least half of that size in the sample. With
//     --registry it is enough that it is a value.
//   - With any other size, it has a header if its id exists. With --registry it always has.
//
// # A registry that does not answer
//
// After no answer, or the status 408, 429 or 5xx, a command warns and retries for 3 seconds, and the console for 0.3 seconds.
// "cat --follow" retries without limit if it searches keys or values, or has a group. Binary data can look like a header, so
// look-ups pause for 5 seconds after 50 ids of a topic have failed. A registry's login is Basic authentication, and all users of
// a console share it.
//
// # Searches
//
// A decoded key or value is searched as its JSON; see package match. cat also matches its stored bytes, except for a value with
// --schema. --key takes a decoded string without its quotes. One that is in doubt matches if any of its meanings does. A search
// in hex takes at least four bytes.
//
// A record could not be searched if it cannot be decoded and its stored bytes do not match. That includes one that would match
// with a header, if nothing shows whether it has one. With --group, cat stops at that record, and commits only what is before
// it. The console shows a message, and marks an export.
package decoding
