package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) describeCluster(req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	const brokers = 1
	if req.EndpointType != brokers {
		resp.ErrorCode, resp.ErrorMessage = c.explain(refuse(mismatchedEndpointType, "this is a broker, not a controller"))
		return
	}
	resp.ClusterID, resp.ControllerID = c.clusterID, c.nodeID
	resp.Brokers = []kmsg.DescribeClusterResponseBroker{{NodeID: c.nodeID, Host: c.advertised.host, Port: c.advertised.port}}
	resp.ClusterAuthorizedOperations = operations(req.IncludeClusterAuthorizedOperations, clusterOperations)
}
