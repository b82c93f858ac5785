package console

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/server/access"
)

// offers tells the templates which changes the user may make. The server checks the rights again.
type offers struct{ r *request }

func (o offers) on(op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) bool {
	return o.r.broker != "" && o.r.may(op, resource, name)
}

func (o offers) onSomeTopic(op kmsg.ACLOperation) bool {
	users := o.r.Server.Security.Users
	return o.on(op, onTopic, "") || o.r.broker != "" && users.Policy().AllowsSome(o.r.client, op, onTopic)
}

func (o offers) CreateTopic() bool {
	return o.on(create, onCluster, access.Cluster) || o.onSomeTopic(create)
}

func (o offers) Send(topic string) bool {
	return !brokermeta.IsInternal(topic) && o.on(write, onTopic, topic)
}

// SendAgain is true if there is a topic to send to.
func (o offers) SendAgain() bool { return o.onSomeTopic(write) }

// DeleteTopic is also the right to delete the topic's records.
func (o offers) DeleteTopic(topic string) bool {
	return !brokermeta.IsInternal(topic) && o.on(remove, onTopic, topic)
}

func (o offers) ResetGroup(group string) bool {
	return o.on(read, onGroup, group) && o.onSomeTopic(read)
}

func (o offers) DeleteGroup(group string) bool { return o.on(remove, onGroup, group) }

// ChangeOffsetsIn is true for every topic in a read-only console, which shows only previews.
func (o offers) ChangeOffsetsIn(topic string) bool {
	return o.r.broker == "" || o.on(read, onTopic, topic)
}
