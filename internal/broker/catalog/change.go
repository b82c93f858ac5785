package catalog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/engine/properties"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/vfs"
)

// MaxPartitions is the most partitions that a topic can have.
const MaxPartitions = properties.MaxPartitions

// ErrLimit says that there is no room for more topics or partitions.
var ErrLimit = errors.New("the server is limited")

// Room reports whether so many topics and partitions can be added.
func (c *Catalog) Room(topics int, partitions int32) error {
	haveTopics, havePartitions := c.scan().size()
	switch {
	case topics > 0 && haveTopics+topics > c.TopicLimit:
		return fmt.Errorf("%w to %d topics (seglog.max.topics)", ErrLimit, c.TopicLimit)
	case havePartitions+int(partitions) > c.PartitionLimit:
		return fmt.Errorf("%w to %d partitions (seglog.max.partitions)", ErrLimit, c.PartitionLimit)
	}
	return nil
}

// Create makes a topic. After an error or a crash, nothing of it is left but the groups that hold it. The error is
// seglog.ErrPartitionExists if the name is taken.
func (c *Catalog) Create(name string, partitions int32, settings map[string]string) (*Topic, error) {
	c.changing.Lock()
	defer c.changing.Unlock()
	if err := c.removeUnfinished(); err != nil {
		return nil, err
	}
	began := c.scan()
	if t := began.named(name); t != nil {
		return t, seglog.ErrPartitionExists
	}
	if err := c.Room(1, partitions); err != nil {
		return nil, err
	}
	if err := c.mark(serverfile.Unfinished{Topic: name}); err != nil {
		return nil, err
	}
	t := &Topic{Name: name, ID: NewID(), Partitions: partitions, last: partitions - 1}
	err := c.store(name, settings)
	if err == nil {
		err = c.dir.CreatePartitions(name, numbersBelow(partitions), &seglog.CreateOptions{TopicID: t.ID})
	}
	if err == nil {
		err = c.note(serverfile.Unfinished{})
	}
	if err != nil {
		return nil, errors.Join(err, c.removeUnfinished())
	}
	t.serial = c.serial(name, t.last)
	c.show(t, began)
	return t, nil
}

func numbersBelow(n int32) []int32 {
	numbers := make([]int32, n)
	for i := range n {
		numbers[i] = i
	}
	return numbers
}

// addPartitions creates one partition after the other, so that a crash leaves no hole in a topic that
// clients use.
func (c *Catalog) addPartitions(t *Topic, from, to int32) error {
	for n := from; n < to; n++ {
		if _, err := c.dir.Hooks().CreatePartition(t.Name, n, &seglog.CreateOptions{TopicID: t.ID}); err != nil {
			return err
		}
	}
	return nil
}

// change runs do on the present state of t, unless t was deleted meanwhile.
func (c *Catalog) change(t *Topic, do func(now *Topic) error) error {
	c.changing.Lock()
	defer c.changing.Unlock()
	now := c.WithID(t.ID)
	if now == nil {
		return seglog.ErrNoPartition
	}
	return do(now)
}

// Extend adds partitions until t has the given number.
func (c *Catalog) Extend(t *Topic, partitions int32) error {
	return c.change(t, func(now *Topic) error {
		if err := c.Room(0, partitions-now.Partitions); err != nil {
			return err
		}
		return c.addPartitions(now, now.Partitions, partitions)
	})
}

// store checks first, because clients expect a refusal in Kafka's words, without a prefix.
func (c *Catalog) store(name string, settings map[string]string) error {
	if _, err := c.dir.Hooks().CheckTopicSettings(name, settings); err != nil {
		return err
	}
	return c.dir.StoreTopicSettings(name, settings)
}

// Configure lets edit change the topic's own settings. It stores them unless dryRun is set.
func (c *Catalog) Configure(t *Topic, dryRun bool, edit func(settings map[string]string) error) error {
	return c.change(t, func(*Topic) error {
		settings := c.dir.TopicSettings(t.Name)
		if err := edit(settings); err != nil {
			return err
		}
		if dryRun {
			_, err := c.dir.Hooks().CheckTopicSettings(t.Name, settings)
			return err
		}
		return c.store(t.Name, settings)
	})
}

// Delete removes a topic with its settings and committed offsets. After a crash, the next
// Prepare removes the rest.
func (c *Catalog) Delete(t *Topic) error {
	return c.change(t, func(*Topic) error {
		err := c.removeUnfinished()
		if err == nil {
			err = c.mark(serverfile.Unfinished{Topic: t.Name, ID: checkpoint.UUID(t.ID).String()})
		}
		if vfs.IsNoSpace(err) {
			// Deleting is how an operator makes room, so it goes on without the note.
			err = c.deleteOneByOne(t.Name)
			if err == nil {
				_ = c.forgetSettings(t.Name) // otherwise the next Create of this name replaces them, but for the groups
			}
			return err
		}
		if err != nil {
			return err
		}
		return c.removeUnfinished()
	})
}

// IsLost reports a topic that clients do not see, because the directories of all its partitions are absent.
func (c *Catalog) IsLost(name string) bool {
	return len(c.dir.LostPartitions(name)) > 0 && len(c.partitionsOf(name)) == 0
}

// DeleteLost is Delete for a topic for which IsLost is true. After a crash its settings may remain, until the next
// Create of this name replaces them.
func (c *Catalog) DeleteLost(name string) error {
	c.changing.Lock()
	defer c.changing.Unlock()
	if !c.IsLost(name) {
		return seglog.ErrNoPartition
	}
	if err := c.dir.DeletePartitions(name, c.dir.LostPartitions(name)); err != nil {
		return err
	}
	return c.forgetSettings(name)
}

// forgetSettings removes all settings of a deleted topic, including the groups that hold it.
func (c *Catalog) forgetSettings(name string) error {
	return c.dir.StoreTopicSettings(name, map[string]string{properties.RetentionGroups: ""})
}

func (c *Catalog) partitionsOf(topic string) []seglog.PartitionInfo {
	return slices.DeleteFunc(c.dir.Partitions(), func(p seglog.PartitionInfo) bool { return p.Topic != topic })
}

// deletePartitions deletes the partitions of the unfinished topic together.
func (c *Catalog) deletePartitions(topic string) error {
	var numbers []int32
	for _, p := range c.partitionsOf(topic) {
		numbers = append(numbers, p.Partition)
	}
	err := c.dir.DeletePartitions(topic, numbers)
	if vfs.IsNoSpace(err) { // usually only the checkpoints were not written
		return c.deleteOneByOne(topic)
	}
	return err
}

// deleteOneByOne begins with the last partition, so that a crash leaves no hole.
func (c *Catalog) deleteOneByOne(topic string) error {
	for _, p := range slices.Backward(c.partitionsOf(topic)) {
		err := c.dir.DeletePartition(topic, p.Partition)
		if gone := c.serial(topic, p.Partition) == 0; err != nil && !(gone && vfs.IsNoSpace(err)) {
			return err
		}
	}
	return nil
}

func (c *Catalog) removeUnfinished() error {
	u := c.state.Unfinished
	if u.Topic == "" {
		return nil
	}
	if err := c.deletePartitions(u.Topic); err != nil {
		return err
	}
	var err error
	if deletion := u.ID != ""; deletion {
		err = c.forgetSettings(u.Topic)
	} else { // a program may have named the groups before the creation
		err = c.dir.StoreTopicSettings(u.Topic, nil)
	}
	if err != nil {
		return err
	}
	return c.mark(serverfile.Unfinished{})
}

// usedSinceCrash reports a partition of the unfinished topic with records that no client
// asked to delete. Another program may have opened the directory before this start.
func (c *Catalog) usedSinceCrash(p seglog.PartitionInfo) bool {
	if checkpoint.UUID(c.dir.Incarnation(p.Topic, p.Partition).TopicID).String() == c.state.Unfinished.ID {
		return false
	}
	log, err := c.dir.Hooks().Partition(p.Topic, p.Partition)
	return err != nil || log.Offsets().End > 0
}
