package auth

import "github.com/twmb/franz-go/pkg/kmsg"

const (
	read            = kmsg.ACLOperationRead
	write           = kmsg.ACLOperationWrite
	create          = kmsg.ACLOperationCreate
	remove          = kmsg.ACLOperationDelete
	alter           = kmsg.ACLOperationAlter
	describe        = kmsg.ACLOperationDescribe
	describeConfigs = kmsg.ACLOperationDescribeConfigs
	alterConfigs    = kmsg.ACLOperationAlterConfigs
	clusterAction   = kmsg.ACLOperationClusterAction
	idempotentWrite = kmsg.ACLOperationIdempotentWrite
)

// rule has the operation that a request needs on each type of resource. The request may
// not touch the other types.
type rule struct {
	topic, group, txnID, cluster kmsg.ACLOperation
	// whole makes Admit check the cluster, and the request's Group and TransactionalID.
	// Otherwise, and for topics, the handler asks for each entry.
	whole bool
	// free marks a request that needs no right.
	free bool
}

// rules are Kafka's. A server with users refuses a request that is missing here.
// tests/security checks every served request against its own list.
var rules = [kmsg.MaxKey + 1]rule{
	kmsg.ApiVersions:      {free: true},
	kmsg.SASLHandshake:    {free: true},
	kmsg.SASLAuthenticate: {free: true},
	kmsg.DescribeCluster:  {free: true},
	kmsg.Metadata:         {topic: describe},
	kmsg.FindCoordinator:  {group: describe, txnID: describe},

	kmsg.Produce:              {topic: write, txnID: write},
	kmsg.Fetch:                {topic: read},
	kmsg.ListOffsets:          {topic: describe},
	kmsg.OffsetForLeaderEpoch: {topic: describe},

	kmsg.JoinGroup:      {group: read, whole: true},
	kmsg.SyncGroup:      {group: read, whole: true},
	kmsg.Heartbeat:      {group: read, whole: true},
	kmsg.LeaveGroup:     {group: read, whole: true},
	kmsg.OffsetCommit:   {group: read, topic: read},
	kmsg.OffsetFetch:    {group: describe, topic: describe},
	kmsg.OffsetDelete:   {group: remove, topic: read, whole: true},
	kmsg.ListGroups:     {group: describe, cluster: describe},
	kmsg.DescribeGroups: {group: describe},
	kmsg.DeleteGroups:   {group: remove},

	kmsg.ConsumerGroupHeartbeat: {group: read, topic: describe, whole: true},
	kmsg.ConsumerGroupDescribe:  {group: describe, topic: describe},

	kmsg.ShareGroupHeartbeat:       {group: read, topic: describe},
	kmsg.ShareGroupDescribe:        {group: describe, topic: describe},
	kmsg.ShareFetch:                {group: read, topic: read},
	kmsg.ShareAcknowledge:          {group: read, topic: read},
	kmsg.DescribeShareGroupOffsets: {group: describe, topic: describe},
	kmsg.AlterShareGroupOffsets:    {group: read, topic: read},
	kmsg.DeleteShareGroupOffsets:   {group: remove, topic: read},

	kmsg.InitProducerID:       {txnID: write, cluster: idempotentWrite},
	kmsg.AddPartitionsToTxn:   {txnID: write, topic: write, cluster: clusterAction},
	kmsg.AddOffsetsToTxn:      {txnID: write, group: read, whole: true},
	kmsg.TxnOffsetCommit:      {txnID: write, group: read, topic: read},
	kmsg.EndTxn:               {txnID: write, whole: true},
	kmsg.WriteTxnMarkers:      {cluster: alter},
	kmsg.DescribeTransactions: {txnID: describe, topic: describe},
	kmsg.ListTransactions:     {txnID: describe},
	kmsg.DescribeProducers:    {topic: read},

	kmsg.CreateTopics:            {topic: create, cluster: create},
	kmsg.DeleteTopics:            {topic: remove},
	kmsg.CreatePartitions:        {topic: alter},
	kmsg.DeleteRecords:           {topic: remove},
	kmsg.DescribeConfigs:         {topic: describeConfigs, group: describeConfigs, cluster: describeConfigs},
	kmsg.AlterConfigs:            {topic: alterConfigs, group: alterConfigs, cluster: alterConfigs},
	kmsg.IncrementalAlterConfigs: {topic: alterConfigs, group: alterConfigs, cluster: alterConfigs},
	kmsg.DescribeLogDirs:         {cluster: describe, whole: true},
	kmsg.DescribeTopicPartitions: {topic: describe},
	kmsg.ListConfigResources:     {cluster: describeConfigs, whole: true},

	kmsg.UpdateFeatures:             {cluster: alter},
	kmsg.DescribeQuorum:             {cluster: describe},
	kmsg.ElectLeaders:               {cluster: alter},
	kmsg.AlterPartitionAssignments:  {cluster: alter},
	kmsg.ListPartitionReassignments: {cluster: describe},
	kmsg.AlterReplicaLogDirs:        {cluster: alter},

	// These are always refused.
	kmsg.CreateDelegationToken:   {free: true},
	kmsg.RenewDelegationToken:    {free: true},
	kmsg.ExpireDelegationToken:   {free: true},
	kmsg.DescribeDelegationToken: {free: true},

	kmsg.DescribeACLs:                 {cluster: describe},
	kmsg.CreateACLs:                   {cluster: alter},
	kmsg.DeleteACLs:                   {cluster: alter},
	kmsg.DescribeUserSCRAMCredentials: {cluster: describe},
	kmsg.AlterUserSCRAMCredentials:    {cluster: alter},
	kmsg.DescribeClientQuotas:         {cluster: describeConfigs},
	kmsg.AlterClientQuotas:            {cluster: alterConfigs},
}
