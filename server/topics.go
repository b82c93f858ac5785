package server

import (
	"cmp"
	"errors"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/internal/files/layout"
)

// topic finds a topic by id if the request's version has ids, and by name otherwise.
// It checks the right that the present request needs.
func (c *conn) topic(name string, id [16]byte, byID bool) (*catalog.Topic, error) {
	if !byID {
		return c.topicNamed(name)
	}
	t := c.topics.WithID(id)
	if t == nil {
		return nil, errUnknownTopicID
	}
	if err := c.may.HiddenTopic(t.Name); err != nil {
		return nil, err
	}
	return t, nil
}

// topicNamed checks the right first, so that a refusal does not tell whether the topic exists.
func (c *conn) topicNamed(name string) (*catalog.Topic, error) {
	if err := c.may.Topic(name); err != nil {
		return nil, err
	}
	if t := c.topics.Named(name); t != nil {
		return t, nil
	}
	return nil, refuse(unknownTopicOrPartition, "topic %.249q does not exist", name)
}

// noEpoch is the leader epoch of a client that wants no check.
const noEpoch = -1

// errUnused stands for the log of an internal partition that its coordinator has not created yet. A request does not
// create it either, and is answered as for an empty log in leader epoch 0.
var errUnused = errors.New("the partition is not used yet")

// partition returns a log of t, which may be nil, if the client's leader epoch is current. The caller handles errUnused.
func (s *Server) partition(t *catalog.Topic, n, epoch int32) (*seglog.Log, error) {
	if t != nil && 0 <= n && n < t.Partitions && s.topics.Unused(t, n) {
		if epoch > 0 {
			return nil, seglog.ErrUnknownLeaderEpoch
		}
		return nil, errUnused
	}
	log, err := s.topics.Log(t, n)
	if err != nil || epoch < 0 {
		return log, err
	}
	switch current := log.LeaderEpoch(); {
	case epoch < current:
		return nil, seglog.ErrFencedLeaderEpoch
	case epoch > current:
		return nil, seglog.ErrUnknownLeaderEpoch
	}
	return log, nil
}

// metadataTopic is the log of Kafka's controller.
const metadataTopic = "__cluster_metadata"

// refuseInternal keeps clients from changing the coordinators' topics.
func refuseInternal(name string) error {
	if catalog.Internal(name) || name == metadataTopic {
		return refuse(invalidTopic, "%s is an internal topic, which only the server changes", name)
	}
	return nil
}

func checkTopicName(name string) error {
	if err := layout.CheckTopic(name); err != nil {
		return refuse(invalidTopic, "%v", err)
	}
	return nil
}

func checkPartitionCount(n int32) error {
	code := invalidPartitions
	if n > catalog.MaxPartitions {
		code = policyViolation
	} else if n > 0 {
		return nil
	}
	return refuse(code, "%d partitions, want 1 to %d", n, catalog.MaxPartitions)
}

func (s *Server) checkReplicas(replicas []int32) error {
	if len(replicas) != 1 || replicas[0] != s.nodeID {
		return refuse(invalidReplicaAssignment, "replicas %v, but broker %d is the only one", replicas, s.nodeID)
	}
	return nil
}

// CreateTopic creates a topic, as a client's request does. The settings have Kafka's names,
// and may be nil.
func (s *Server) CreateTopic(name string, partitions int32, settings map[string]string) error {
	_, err := s.createTopic(name, partitions, settings, false)
	return err
}

// ErrorCode returns the code of Kafka's protocol that a client would get for an error of CreateTopic.
func (s *Server) ErrorCode(err error) int16 { return s.code(err) }

// createTopic returns the existing topic together with the error that it exists.
func (s *Server) createTopic(name string, partitions int32, settings map[string]string, dryRun bool) (*catalog.Topic, error) {
	exists := refuse(topicAlreadyExists, "Topic '%s' already exists.", name) // scripts match Kafka's words
	if t := s.topics.Named(name); t != nil {
		return t, exists
	}
	if lost := s.dir.LostPartitions(name); len(lost) > 0 {
		_, why := s.dir.Hooks().Partition(name, lost[0])
		return nil, refuse(kafkaStorageError, "the topic is not created again: %v", why)
	}
	_, err := s.dir.Hooks().CheckTopicSettings(name, settings)
	if err := cmp.Or(checkTopicName(name), refuseInternal(name), checkPartitionCount(partitions), s.checkCollision(name), err); err != nil {
		return nil, err
	}
	if dryRun {
		return &catalog.Topic{Name: name, ID: catalog.NewID(), Partitions: partitions}, s.topics.Room(1, partitions)
	}
	t, err := s.topics.Create(name, partitions, settings)
	if errors.Is(err, seglog.ErrPartitionExists) {
		return t, exists
	}
	if errors.Is(err, layout.ErrName) { // only this file system refuses it
		return nil, refuse(invalidTopic, "%v", err)
	}
	if err == nil {
		s.log.Info("created a topic", "topic", name, "partitions", partitions)
	}
	return t, err
}

// checkCollision refuses a pair of names that could not move to Kafka together.
func (s *Server) checkCollision(name string) error {
	if other := s.topics.Twin(name); other != "" {
		return refuse(invalidTopic, "topic %q collides with %q: Kafka treats '.' and '_' alike", name, other)
	}
	return nil
}
