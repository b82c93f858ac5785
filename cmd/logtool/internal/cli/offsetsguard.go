package cli

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog/offsetslog"
)

// addChangeFlags adds the flags of the commands that change offsets.
func (f *offsetsFlags) addChangeFlags(cmd *cobra.Command, yes string) {
	f.add(cmd)
	f.addConfirmFlags(cmd, yes)
	f.addReplicasFlag(cmd)
}

// open opens the offsets for a change to groups (nil means all) in topics (nil means those
// they have committed), or for a dry run of it. It refuses before anything is written.
func (f *offsetsFlags) open(ctx context.Context, path string, groups, topics []string) (*offsetsDir, error) {
	p, err := f.place(path)
	if err != nil {
		return nil, err
	}
	if p.broker && p.are > 0 {
		if err := f.checkChange(ctx, path, p, groups, topics); err != nil {
			return nil, err
		}
	}
	switch {
	case f.dryRun && p.are == 0 && !p.broker: // the real run would create the topic
		p.count = cmp.Or(p.count, usualPartitions)
		return f.openToLook(path, p)
	case f.dryRun || len(p.dirs) > 1:
		return f.look(ctx, path)
	}
	return f.change(ctx, p.dirs[0].path)
}

func (f *offsetsFlags) checkChange(ctx context.Context, path string, p offsetsPlace, groups, topics []string) error {
	if err := f.settle(ctx, path, &p); err != nil {
		return err
	}
	d, err := f.openToLook(path, p)
	if err != nil {
		return err
	}
	defer d.logs.close()
	if groups == nil {
		all, _ := d.Groups(ctx) // the command tells what cannot be read
		for _, g := range all {
			groups = append(groups, g.Group)
		}
	}
	written, read := map[int32]bool{}, map[string]bool{}
	for _, topic := range topics {
		read[topic] = true
	}
	for _, group := range groups {
		written[offsetslog.PartitionFor(group, p.count)] = true
		committed, _ := d.Fetch(ctx, offsetslog.FetchRequest{Group: group})
		for _, c := range committed {
			read[c.Topic] = read[c.Topic] || topics == nil
		}
	}
	for _, tp := range p.partitions {
		if t := p.targets[tp]; t.Topic == offsetslog.Topic && written[t.Partition] {
			err = f.allow([]target{t}, f.checkReplicas, f.checkEnd)
		} else if read[t.Topic] && !f.dryRun {
			err = f.checkEnd(t)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write changes a group, after its members were taken out. Several log directories are
// open only for reading, so the one that holds the group is opened for this.
func (f *offsetsFlags) write(ctx context.Context, d *offsetsDir, group string, change func(*offsetsDir) error) error {
	if d.dir != nil {
		if err := d.empty(ctx, group); err != nil {
			return err
		}
		return change(d)
	}
	t, here := d.targets[offsetslog.TopicPartition{Topic: offsetslog.Topic, Partition: offsetslog.PartitionFor(group, d.count)}]
	if !here {
		return offsetslog.ErrNotCoordinator
	}
	f.partitions = int64(d.count)
	one, err := f.change(ctx, t.home.path)
	if err != nil {
		return err
	}
	return one.close(f.write(ctx, one, group, change))
}

// tellNew warns of a group that does not exist yet, which is often a typing error.
func (d *offsetsDir) tellNew(ctx context.Context, group string) bool {
	if _, err := d.DescribeGroup(ctx, group); !errors.Is(err, offsetslog.ErrGroupNotFound) {
		return false
	}
	plain := func(name string) string { return strings.ToLower(strings.TrimSpace(name)) }
	if d.spellings == nil {
		d.spellings = map[string]string{}
		for _, g := range d.groupsAtOpen(ctx) {
			d.spellings[plain(g.Group)] = g.Group
		}
	}
	if similar, ok := d.spellings[plain(group)]; ok {
		d.app.Warnf("group %q is new; there is a group %q", group, similar)
	} else {
		d.app.Warnf("group %q is new", group)
	}
	return true
}

// groupsAtOpen lists the readable groups without opening more logs for writing.
func (d *offsetsDir) groupsAtOpen(ctx context.Context) []offsetslog.GroupListing {
	if d.dir != nil {
		look, err := (&offsetsFlags{app: d.app}).openToLook(d.path, d.offsetsPlace)
		if err != nil {
			return nil
		}
		defer look.logs.close()
		d = look
	}
	groups, _ := d.Groups(ctx)
	return groups
}
