package metarecord

import "github.com/seglog/seglog/internal/files/brokermeta"

// A layout describes all versions of one type of record. Each uses the flexible encoding (KIP-482).
type layout struct {
	name   string
	newest uint64 // the versions are 0 to newest
	fields []field
}

type field struct {
	name   string
	kind   kind
	fields []field // of a structure
	since  uint64  // the first version that has the field
	tag    uint32

	array, nullable, tagged bool
}

type kind uint8

const (
	structKind kind = iota
	boolKind
	int8Kind
	int16Kind
	uint16Kind
	int32Kind
	int64Kind
	float64Kind
	uuidKind
	stringKind
	bytesKind
)

// layouts has the records of Kafka 4.4, by topic and type. Kafka defines them in the JSON files of its jars
// kafka-metadata and kafka-storage.
var layouts = map[string]map[uint64]layout{
	brokermeta.MetadataTopic: {
		0: {"REGISTER_BROKER_RECORD", 4, []field{
			{name: "brokerId", kind: int32Kind},
			{name: "isMigratingZkBroker", kind: boolKind, since: 2},
			{name: "incarnationId", kind: uuidKind},
			{name: "brokerEpoch", kind: int64Kind},
			{name: "endPoints", fields: endpoint, array: true},
			{name: "features", fields: feature, array: true},
			{name: "rack", kind: stringKind, nullable: true},
			{name: "fenced", kind: boolKind},
			{name: "inControlledShutdown", kind: boolKind, since: 1},
			{name: "logDirs", kind: uuidKind, array: true, since: 3, tagged: true, tag: 0},
			{name: "cordonedLogDirs", kind: uuidKind, array: true, nullable: true, since: 4, tagged: true, tag: 1},
		}},
		1: {"UNREGISTER_BROKER_RECORD", 0, []field{
			{name: "brokerId", kind: int32Kind},
			{name: "brokerEpoch", kind: int64Kind},
		}},
		2: {"TOPIC_RECORD", 0, []field{
			{name: "name", kind: stringKind},
			{name: "topicId", kind: uuidKind},
		}},
		3: {"PARTITION_RECORD", 2, []field{
			{name: "partitionId", kind: int32Kind},
			{name: "topicId", kind: uuidKind},
			{name: "replicas", kind: int32Kind, array: true},
			{name: "isr", kind: int32Kind, array: true},
			{name: "removingReplicas", kind: int32Kind, array: true},
			{name: "addingReplicas", kind: int32Kind, array: true},
			{name: "leader", kind: int32Kind},
			{name: "leaderRecoveryState", kind: int8Kind, tagged: true, tag: 0},
			{name: "leaderEpoch", kind: int32Kind},
			{name: "partitionEpoch", kind: int32Kind},
			{name: "directories", kind: uuidKind, array: true, since: 1},
			{name: "eligibleLeaderReplicas", kind: int32Kind, array: true, nullable: true, since: 2, tagged: true, tag: 1},
			{name: "lastKnownElr", kind: int32Kind, array: true, nullable: true, since: 2, tagged: true, tag: 2},
		}},
		4: {"CONFIG_RECORD", 0, []field{
			{name: "resourceType", kind: int8Kind},
			{name: "resourceName", kind: stringKind},
			{name: "name", kind: stringKind},
			{name: "value", kind: stringKind, nullable: true},
		}},
		5: {"PARTITION_CHANGE_RECORD", 2, []field{
			{name: "partitionId", kind: int32Kind},
			{name: "topicId", kind: uuidKind},
			{name: "isr", kind: int32Kind, array: true, nullable: true, tagged: true, tag: 0},
			{name: "leader", kind: int32Kind, tagged: true, tag: 1},
			{name: "replicas", kind: int32Kind, array: true, nullable: true, tagged: true, tag: 2},
			{name: "removingReplicas", kind: int32Kind, array: true, nullable: true, tagged: true, tag: 3},
			{name: "addingReplicas", kind: int32Kind, array: true, nullable: true, tagged: true, tag: 4},
			{name: "leaderRecoveryState", kind: int8Kind, tagged: true, tag: 5},
			{name: "directories", kind: uuidKind, array: true, nullable: true, since: 1, tagged: true, tag: 8},
			{name: "eligibleLeaderReplicas", kind: int32Kind, array: true, nullable: true, since: 2, tagged: true, tag: 6},
			{name: "lastKnownElr", kind: int32Kind, array: true, nullable: true, since: 2, tagged: true, tag: 7},
		}},
		7: {"FENCE_BROKER_RECORD", 0, []field{
			{name: "id", kind: int32Kind},
			{name: "epoch", kind: int64Kind},
		}},
		8: {"UNFENCE_BROKER_RECORD", 0, []field{
			{name: "id", kind: int32Kind},
			{name: "epoch", kind: int64Kind},
		}},
		9: {"REMOVE_TOPIC_RECORD", 0, []field{
			{name: "topicId", kind: uuidKind},
		}},
		10: {"DELEGATION_TOKEN_RECORD", 0, []field{
			{name: "owner", kind: stringKind},
			{name: "requester", kind: stringKind},
			{name: "renewers", kind: stringKind, array: true},
			{name: "issueTimestamp", kind: int64Kind},
			{name: "maxTimestamp", kind: int64Kind},
			{name: "expirationTimestamp", kind: int64Kind},
			{name: "tokenId", kind: stringKind},
		}},
		11: {"USER_SCRAM_CREDENTIAL_RECORD", 0, []field{
			{name: "name", kind: stringKind},
			{name: "mechanism", kind: int8Kind},
			{name: "salt", kind: bytesKind},
			{name: "storedKey", kind: bytesKind},
			{name: "serverKey", kind: bytesKind},
			{name: "iterations", kind: int32Kind},
		}},
		12: {"FEATURE_LEVEL_RECORD", 0, []field{
			{name: "name", kind: stringKind},
			{name: "featureLevel", kind: int16Kind},
		}},
		14: {"CLIENT_QUOTA_RECORD", 0, []field{
			{name: "entity", fields: quotaEntity, array: true},
			{name: "key", kind: stringKind},
			{name: "value", kind: float64Kind},
			{name: "remove", kind: boolKind},
		}},
		15: {"PRODUCER_IDS_RECORD", 0, []field{
			{name: "brokerId", kind: int32Kind},
			{name: "brokerEpoch", kind: int64Kind},
			{name: "nextProducerId", kind: int64Kind},
		}},
		17: {"BROKER_REGISTRATION_CHANGE_RECORD", 3, []field{
			{name: "brokerId", kind: int32Kind},
			{name: "brokerEpoch", kind: int64Kind},
			{name: "fenced", kind: int8Kind, tagged: true, tag: 0},
			{name: "inControlledShutdown", kind: int8Kind, since: 1, tagged: true, tag: 1},
			{name: "logDirs", kind: uuidKind, array: true, since: 2, tagged: true, tag: 2},
			{name: "cordonedLogDirs", kind: uuidKind, array: true, nullable: true, since: 3, tagged: true, tag: 3},
		}},
		18: {"ACCESS_CONTROL_ENTRY_RECORD", 0, []field{
			{name: "id", kind: uuidKind},
			{name: "resourceType", kind: int8Kind},
			{name: "resourceName", kind: stringKind},
			{name: "patternType", kind: int8Kind},
			{name: "principal", kind: stringKind},
			{name: "host", kind: stringKind},
			{name: "operation", kind: int8Kind},
			{name: "permissionType", kind: int8Kind},
		}},
		19: {"REMOVE_ACCESS_CONTROL_ENTRY_RECORD", 0, []field{
			{name: "id", kind: uuidKind},
		}},
		20: {"NO_OP_RECORD", 0, nil},
		21: {"ZK_MIGRATION_STATE_RECORD", 0, []field{
			{name: "zkMigrationState", kind: int8Kind},
		}},
		22: {"REMOVE_USER_SCRAM_CREDENTIAL_RECORD", 0, []field{
			{name: "name", kind: stringKind},
			{name: "mechanism", kind: int8Kind},
		}},
		23: {"BEGIN_TRANSACTION_RECORD", 0, []field{
			{name: "name", kind: stringKind, nullable: true, tagged: true, tag: 0},
		}},
		24: {"END_TRANSACTION_RECORD", 0, nil},
		25: {"ABORT_TRANSACTION_RECORD", 0, []field{
			{name: "reason", kind: stringKind, nullable: true, tagged: true, tag: 0},
		}},
		26: {"REMOVE_DELEGATION_TOKEN_RECORD", 0, []field{
			{name: "tokenId", kind: stringKind},
		}},
		27: {"REGISTER_CONTROLLER_RECORD", 0, []field{
			{name: "controllerId", kind: int32Kind},
			{name: "incarnationId", kind: uuidKind},
			{name: "zkMigrationReady", kind: boolKind},
			{name: "endPoints", fields: endpoint, array: true},
			{name: "features", fields: feature, array: true},
		}},
		28: {"CLEAR_ELR_RECORD", 0, []field{
			{name: "topicName", kind: stringKind},
		}},
		29: {"UNREGISTER_CONTROLLER_RECORD", 0, []field{
			{name: "controllerId", kind: int32Kind},
		}},
	},
	brokermeta.RemoteLogTopic: {
		0: {"REMOTE_LOG_SEGMENT_METADATA_RECORD", 0, []field{
			{name: "remoteLogSegmentId", fields: segmentID},
			{name: "startOffset", kind: int64Kind},
			{name: "endOffset", kind: int64Kind},
			{name: "brokerId", kind: int32Kind},
			{name: "maxTimestampMs", kind: int64Kind},
			{name: "eventTimestampMs", kind: int64Kind},
			{name: "segmentLeaderEpochs", fields: leaderEpoch, array: true},
			{name: "segmentSizeInBytes", kind: int32Kind},
			{name: "customMetadata", kind: bytesKind, nullable: true},
			{name: "remoteLogSegmentState", kind: int8Kind},
			{name: "txnIndexEmpty", kind: boolKind, tagged: true, tag: 0},
		}},
		1: {"REMOTE_LOG_SEGMENT_METADATA_UPDATE_RECORD", 0, []field{
			{name: "remoteLogSegmentId", fields: segmentID},
			{name: "brokerId", kind: int32Kind},
			{name: "eventTimestampMs", kind: int64Kind},
			{name: "customMetadata", kind: bytesKind, nullable: true},
			{name: "remoteLogSegmentState", kind: int8Kind},
		}},
		2: {"REMOTE_PARTITION_DELETE_METADATA_RECORD", 0, []field{
			{name: "topicIdPartition", fields: topicPartition},
			{name: "brokerId", kind: int32Kind},
			{name: "eventTimestampMs", kind: int64Kind},
			{name: "remotePartitionDeleteState", kind: int8Kind},
		}},
		3: {"REMOTE_LOG_SEGMENT_METADATA_SNAPSHOT_RECORD", 0, []field{
			{name: "segmentId", kind: uuidKind},
			{name: "startOffset", kind: int64Kind},
			{name: "endOffset", kind: int64Kind},
			{name: "brokerId", kind: int32Kind},
			{name: "maxTimestampMs", kind: int64Kind},
			{name: "eventTimestampMs", kind: int64Kind},
			{name: "segmentLeaderEpochs", fields: leaderEpoch, array: true},
			{name: "segmentSizeInBytes", kind: int32Kind},
			{name: "customMetadata", kind: bytesKind, nullable: true},
			{name: "remoteLogSegmentState", kind: int8Kind},
			{name: "txnIndexEmpty", kind: boolKind, tagged: true, tag: 0},
		}},
	},
}

// The structures within records.
var (
	endpoint = []field{
		{name: "name", kind: stringKind},
		{name: "host", kind: stringKind},
		{name: "port", kind: uint16Kind},
		{name: "securityProtocol", kind: int16Kind},
	}
	feature = []field{
		{name: "name", kind: stringKind},
		{name: "minSupportedVersion", kind: int16Kind},
		{name: "maxSupportedVersion", kind: int16Kind},
	}
	quotaEntity = []field{
		{name: "entityType", kind: stringKind},
		{name: "entityName", kind: stringKind, nullable: true},
	}
	topicPartition = []field{
		{name: "name", kind: stringKind},
		{name: "id", kind: uuidKind},
		{name: "partition", kind: int32Kind},
	}
	segmentID = []field{
		{name: "topicIdPartition", fields: topicPartition},
		{name: "id", kind: uuidKind},
	}
	leaderEpoch = []field{
		{name: "leaderEpoch", kind: int32Kind},
		{name: "offset", kind: int64Kind},
	}
)
