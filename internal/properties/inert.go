package properties

import (
	"math"
	"strings"
)

// inertOfTopics are the settings of a topic that are checked and have no effect.
func inertOfTopics[S any]() Table[S] {
	return Table[S]{
		"message.format.version":                  inert(Property[S]{Apply: anything[S]}, "batches are stored in the format of version 2, as since Kafka 3.0"),
		"message.downconversion.enable":           inert(Boolean[S](nil), "no old consumers are served"),
		"preallocate":                             inert(Boolean[S](nil), "Options.AheadBytes reserves space instead"),
		"errors.deadletterqueue.group.enable":     inert(Boolean[S](nil), "share groups are not served"),
		"unclean.leader.election.enable":          inert(Boolean[S](nil), inertReplication),
		"min.insync.replicas":                     inert(Whole[S](1, math.MaxInt32, nil), inertReplication),
		"leader.replication.throttled.replicas":   inert(Property[S]{Apply: anything[S]}, inertReplication),
		"follower.replication.throttled.replicas": inert(Property[S]{Apply: anything[S]}, inertReplication),
		"remote.storage.enable":                   inert(Property[S]{Apply: noRemoteStorage[S]}, inertRemote),
		"remote.log.copy.disable":                 inert(Boolean[S](nil), inertRemote),
		"remote.log.delete.on.disable":            inert(Boolean[S](nil), inertRemote),
		"local.retention.ms":                      inert(Whole[S](-2, math.MaxInt64, nil), inertRemote),
		"remote.copy.lag.ms":                      inert(Whole[S](-1, math.MaxInt64, nil), inertRemote),
		"remote.copy.lag.bytes":                   inert(Whole[S](-1, math.MaxInt64, nil), inertRemote),
		"local.retention.bytes":                   inert(Whole[S](-2, math.MaxInt64, nil), inertRemote),
	}
}

// InertOfBrokers are the settings of a log directory that have no effect.
func InertOfBrokers[S any]() Table[S] {
	m := Table[S]{}
	const (
		elsewhere = "you give OpenDir the directory, and create the partitions"
		oneLog    = "one log is compacted at a time, as with Kafka's default"
		asNeeded  = "buffers are as large as the batches that are compacted"
	)
	for key, why := range map[string]string{
		"log.dir": elsewhere, "log.dirs": elsewhere, "num.partitions": elsewhere, "auto.create.topics.enable": elsewhere,
		"create.topic.policy.class.name": elsewhere, "alter.config.policy.class.name": elsewhere, "cordoned.log.dirs": elsewhere,
		"log.dir.failure.timeout.ms": "a Dir is one directory, and its calls return their errors",
		"log.cleaner.threads":        oneLog, "log.cleaner.io.buffer.size": asNeeded,
	} {
		m[key] = Property[S]{Inert: why, Apply: anything[S]}
	}
	return m
}

const (
	inertReplication = "nothing is replicated here"
	inertRemote      = "there is no remote storage"
)

func inert[S any](p Property[S], why string) Property[S] {
	p.Inert = why
	return p
}

// noRemoteStorage refuses true: a log of which a part lies elsewhere begins before its
// first segment, and that is not kept.
func noRemoteStorage[S any](_ *S, value string) (string, bool) {
	return "false: there is no remote storage", strings.EqualFold(value, "false")
}
