package console

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The console checks the rights to read itself, because it reads files directly. The server checks those for changes.
const (
	create          = kmsg.ACLOperationCreate
	remove          = kmsg.ACLOperationDelete
	write           = kmsg.ACLOperationWrite
	describe        = kmsg.ACLOperationDescribe
	describeConfigs = kmsg.ACLOperationDescribeConfigs
	read            = kmsg.ACLOperationRead

	onTopic   = kmsg.ACLResourceTypeTopic
	onGroup   = kmsg.ACLResourceTypeGroup
	onCluster = kmsg.ACLResourceTypeCluster
)

var errDenied = errors.New("not allowed")

func (r *request) may(op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) bool {
	return r.Server.Security.Allows(r.client, op, resource, name)
}

func (r *request) require(op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) error {
	if r.may(op, resource, name) {
		return nil
	}
	return fmt.Errorf("%w: user %.100q lacks the right %v on %v %.249q", errDenied, r.client.User, op, resource, name)
}
