package logdir

import (
	"github.com/seglog/seglog/internal/engine/topicconfig"
	"github.com/seglog/seglog/internal/files/topicfile"
)

// RetentionGroups returns the groups that hold the log's topic.
func (t Target) RetentionGroups() []string {
	if t.Home == nil {
		return nil
	}
	return t.Home.groups().Of(t.Topic)
}

func (d *Dir) readGroups() *topicconfig.Groups {
	cluster, _ := d.Cluster()
	stored, _ := topicfile.Read(d.App.FS, d.Path, cluster) // CheckSettings reports the error
	return topicconfig.GroupsIn(stored.Topics)
}
