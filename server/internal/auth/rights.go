package auth

import (
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/server/access"
)

const (
	topic   = kmsg.ACLResourceTypeTopic
	group   = kmsg.ACLResourceTypeGroup
	cluster = kmsg.ACLResourceTypeCluster
	txnID   = kmsg.ACLResourceTypeTransactionalId
)

// resources has the code of a denial, and the operations that a type of resource has.
var resources = map[kmsg.ACLResourceType]struct {
	denied     int16
	operations []kmsg.ACLOperation
}{
	topic:   {29, []kmsg.ACLOperation{describe, describeConfigs, alterConfigs, read, remove, write, create, alter}},
	group:   {30, []kmsg.ACLOperation{describe, describeConfigs, alterConfigs, read, remove}},
	cluster: {31, []kmsg.ACLOperation{describe, describeConfigs, alterConfigs, create, alter, idempotentWrite, kmsg.ACLOperationClusterAction}},
	txnID:   {53, []kmsg.ACLOperation{describe, write}},
}

// Allows reports whether the user has a right.
func (s *Session) Allows(op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) bool {
	if s.config.Users == nil {
		return true
	}
	if s.refresh(); op == kmsg.ACLOperationUnknown || s.ended != nil || s.Pending() {
		return false
	}
	if s.admin {
		return true
	}
	verdict := s.policy.Decide(s.client, op, resource, name)
	return verdict == access.Allowed || verdict == access.NoACL && s.config.AllowIfNoACL
}

func (s *Session) require(op kmsg.ACLOperation, resource kmsg.ACLResourceType, name string) error {
	if s.Allows(op, resource, name) {
		return nil
	}
	err := Refuse(resources[resource].denied, "user %.100q lacks the right %v on %v %.249q", s.User(), op, resource, name)
	s.denied(err)
	return err
}

// Topic returns an error unless the present request may use the topic.
func (s *Session) Topic(name string) error { return s.require(s.rule.topic, topic, name) }

// Group returns an error unless the present request may use the group.
func (s *Session) Group(name string) error { return s.require(s.rule.group, group, name) }

// TxnID returns an error unless the present request may use the transactional id.
func (s *Session) TxnID(id string) error { return s.require(s.rule.txnID, txnID, id) }

// Cluster returns an error unless the present request may act on the whole server.
func (s *Session) Cluster() error { return s.require(s.rule.cluster, cluster, access.Cluster) }

// HiddenTopic is Topic for a name that the client did not send, and must not learn.
func (s *Session) HiddenTopic(name string) error {
	if s.Topic(name) != nil {
		return Refuse(resources[topic].denied, "user %.100q lacks the right %v on a topic", s.User(), s.rule.topic)
	}
	return nil
}

// SeesTopic reports whether a list may show the topic.
func (s *Session) SeesTopic(name string) bool { return s.Allows(s.rule.topic, topic, name) }

// SeesGroup reports whether a list may show the group.
func (s *Session) SeesGroup(name string) bool {
	return s.Allows(s.rule.cluster, cluster, access.Cluster) || s.Allows(s.rule.group, group, name)
}

// SeesTxnID reports whether a list may show the transactional id.
func (s *Session) SeesTxnID(id string) bool { return s.Allows(s.rule.txnID, txnID, id) }

// CreateTopic wants the right to create on the cluster or on the topic.
func (s *Session) CreateTopic(name string) error {
	if s.Allows(create, cluster, access.Cluster) {
		return nil
	}
	return s.require(create, topic, name)
}

// Settings checks the resource of a request about settings.
func (s *Session) Settings(kind kmsg.ConfigResourceType, name string) error {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return s.Topic(name)
	case kmsg.ConfigResourceTypeGroupConfig:
		return s.Group(name)
	}
	return s.Cluster()
}

// ProducerID lets a user who may write to any topic be idempotent (KIP-679).
func (s *Session) ProducerID(transactionalID *string) error {
	if transactionalID != nil {
		return s.TxnID(*transactionalID)
	}
	if s.Allows(write, topic, "") || s.policy.AllowsSome(s.client, write, topic) {
		return nil
	}
	return s.Cluster()
}

// Operations returns the user's rights on a resource as the bits of KIP-430.
func (s *Session) Operations(asked bool, resource kmsg.ACLResourceType, name string) (bits int32) {
	if !asked {
		return math.MinInt32
	}
	for _, op := range resources[resource].operations {
		if s.Allows(op, resource, name) {
			bits |= 1 << op
		}
	}
	return bits
}

// Admit checks a request that is allowed or refused as a whole. It writes a refusal to resp.
func (s *Session) Admit(req kmsg.Request, resp kmsg.Response) bool {
	if !s.rule.whole || s.config.Users == nil {
		return true
	}
	field := func(message any, name string) reflect.Value { return reflect.ValueOf(message).Elem().FieldByName(name) }
	var refused kmsg.ACLResourceType
	switch {
	case s.rule.cluster != 0 && s.Cluster() != nil:
		refused = cluster
	case s.rule.txnID != 0 && s.TxnID(field(req, "TransactionalID").Interface().(string)) != nil:
		refused = txnID
	case s.rule.group != 0 && s.Group(field(req, "Group").Interface().(string)) != nil:
		refused = group
	default:
		return true
	}
	field(resp, "ErrorCode").SetInt(int64(resources[refused].denied))
	return false
}
