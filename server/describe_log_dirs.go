package server

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/offsetslog"
)

func (c *conn) describeLogDirs(req *kmsg.DescribeLogDirsRequest, resp *kmsg.DescribeLogDirsResponse) {
	asked := map[offsetslog.TopicPartition]bool{}
	for _, t := range req.Topics {
		for _, n := range t.Partitions {
			asked[offsetslog.TopicPartition{Topic: t.Topic, Partition: n}] = true
		}
	}
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = c.dir.Path()
	if free, err := c.dir.TopicOptions("").FS.FreeSpace(dir.Dir); err == nil {
		dir.UsableBytes, dir.TotalBytes = free, vfs.OS.TotalSpace(dir.Dir)
	}
	for _, t := range c.topics.All() {
		out := kmsg.DescribeLogDirsResponseDirTopic{Topic: t.Name}
		for n := range t.Partitions {
			if req.Topics != nil && !asked[offsetslog.TopicPartition{Topic: t.Name, Partition: n}] {
				continue
			}
			if size, err := c.partitionSize(t.Name, n); err == nil { // Kafka leaves out offline ones, too
				out.Partitions = append(out.Partitions, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: n, Size: size})
			}
		}
		if len(out.Partitions) > 0 {
			dir.Topics = append(dir.Topics, out)
		}
	}
	resp.Dirs = append(resp.Dirs, dir)
}

func (c *conn) partitionSize(topic string, n int32) (int64, error) {
	log, err := c.dir.Hooks().Partition(topic, n)
	if err != nil {
		return 0, err
	}
	return log.Size()
}
