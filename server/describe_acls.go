package server

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// describeACLs answers as a broker without an authorizer. MirrorMaker 2 asks.
func (c *conn) describeACLs(_ *kmsg.DescribeACLsRequest, resp *kmsg.DescribeACLsResponse) {
	resp.ErrorCode, resp.ErrorMessage = c.explain(refuse(securityDisabled, "this server has no ACLs"))
}

// Every client may do everything. These are the bits that say so.
const (
	configOperations  = 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs | 1<<kmsg.ACLOperationAlterConfigs
	groupOperations   = configOperations | 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDelete
	topicOperations   = groupOperations | 1<<kmsg.ACLOperationWrite | 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter
	clusterOperations = configOperations | 1<<kmsg.ACLOperationCreate | 1<<kmsg.ACLOperationAlter |
		1<<kmsg.ACLOperationClusterAction | 1<<kmsg.ACLOperationIdempotentWrite
)

func operations(asked bool, allowed int32) int32 {
	if !asked {
		return math.MinInt32
	}
	return allowed
}
