package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (c *conn) initProducerID(req *kmsg.InitProducerIDRequest, resp *kmsg.InitProducerIDResponse) {
	if req.TransactionalID != nil {
		resp.ErrorCode, resp.ProducerEpoch = unsupportedVersion, -1
		return
	}
	id, err := c.producerIDs.Next()
	resp.ProducerID, resp.ErrorCode = id, c.code(err)
}
