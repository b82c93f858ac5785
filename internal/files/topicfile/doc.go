// Package topicfile reads and writes seglog.topics, the stored settings of the topics of a
// log directory, and the broker settings that give them defaults.
//
// # The file seglog.topics
//
// The file lies in the log directory, holds JSON, and is replaced atomically. OpenDir reads it before any
// maintenance.
//
//	{"version": 2, "topics": {"users": {"settings": {"cleanup.policy": "compact"}}},
//	 "broker": {"cluster": {"log.retention.ms": "-1"}, "node": {"max.connections": "500"}},
//	 "remembered": {"defaults": {"retention.ms": "-1"}, "topics": {"audit": {"retention.ms": "2592000000"}},
//	                "limits": {"offsets.retention.ms": 5400000}}}
//
// The keys "version" and "topics" are required. All settings have Kafka's names.
//
//	version                 2 if the file has broker settings, so that an earlier seglog refuses it
//	                        instead of applying a shorter retention. Otherwise 1.
//	topics.NAME.settings    The topic's own settings.
//	topics.NAME.replaces    In a broker's directory: the Fingerprint of the id and the settings that
//	                        the broker's metadata had for the topic. If they have changed since, the
//	                        broker's settings win, and only seglog.retention.groups stays.
//	broker.cluster          The settings for all brokers.
//	broker.node             The settings for the broker that serves the directory, whatever its id. They
//	                        override broker.cluster.
//	remembered              In either version: the settings that a later start may omit.
//	remembered.defaults     The last explicit defaults of topics, and retention.ms=-1 after a start without
//	                        an age limit. If "remembered" is absent, they are taken from
//	                        "defaults" in seglog.server.
//	remembered.topics       The same for each topic that a program has configured. A setting that is
//	                        absent had Kafka's default.
//	remembered.compacted    true for each of those topics that every start has compacted since its
//	                        program asked for that.
//	remembered.used         The options of the last program or server, for logtool: "defaults", and
//	                        "topics" for the topics that it configures itself. Each has cleanup.policy,
//	                        and the settings that differ from Kafka's defaults. The key is optional, and
//	                        is absent in a Kafka broker's directory.
//	remembered.limits       offsets.retention.ms and transactional.id.expiration.ms, as numbers. -1
//	                        means no limit.
//	remembered.idle_groups  The groups whose consumers use Assign and skip commits of unchanged offsets.
//	                        The value is -1 while they run. After a kill it becomes the time of the next
//	                        start in milliseconds, from which the age of their offsets counts. Up to 32
//	                        groups are named. Further groups share the entry with the empty name, which
//	                        applies to all groups, and which 0.8.0 ignores.
//	crc32c                  Eight hex digits: the CRC-32C of the rest of the object, encoded with sorted
//	                        keys and no spaces. If it is empty or absent, it is not checked.
//
// docs/reference/format/directory-layout.md#a-lost-or-damaged-settings-file says what happens if the file is
// lost or damaged.
package topicfile
