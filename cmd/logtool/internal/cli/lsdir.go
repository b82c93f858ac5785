package cli

import (
	"cmp"
	"fmt"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/layout"
	"github.com/seglog/seglog/record"
)

// partitionFigures is what ls and stat tell of one partition.
type partitionFigures struct {
	seglog.Stats
	lastTime int64

	compacted bool
	seglog.Dirtiness
}

// figuresOf returns what is known of a log without reading its batches.
func figuresOf(log *seglog.Log) (f partitionFigures, err error) {
	f.lastTime = record.NoTimestamp
	if f.Stats, err = log.Stats(); err != nil {
		return f, err
	}
	newest, found, err := log.OffsetForTime(seglog.MaxTimestamp)
	if found {
		f.lastTime = newest.Timestamp
	}
	// What keeps it from being known is told by the commands that look closer.
	if d, derr := log.Dirtiness(); derr == nil && d.FirstDirty > f.Start {
		f.Dirtiness, f.compacted = d, true
	}
	if damaged := f.Recovery.Damaged; err == nil && len(damaged) > 0 {
		err = damaged[0]
	}
	return f, err
}

// clean says how far a partition was compacted, and what there is to compact.
func (f *partitionFigures) clean(out *Output) (to, dirty string) {
	if !f.compacted {
		return "-", "-"
	}
	return fmt.Sprint(f.FirstDirty), out.Size(f.DirtyBytes)
}

// list prints a line for each partition, and with all for each other directory.
func (s *selection) list(all bool) error {
	out := s.app.Out
	columns := []Column{Left("TOPIC"), Right("PARTITION"), Right("START"), Right("END"), Right("SEGMENTS"), Right("SIZE"),
		Right("CLEANED TO"), Right("DIRTY"), Left("LAST TIME"), Left("STATE")}
	if len(s.dirs) > 1 {
		columns = append(columns, Left("DIRECTORY"))
	}
	table := out.Table(columns...)
	for _, t := range s.logs {
		if err := s.listPartition(table, t); err != nil {
			return err
		}
	}
	for _, d := range s.dirs {
		for _, o := range d.others {
			if all && out.JSON() {
				out.Emit(out.Object("directory").String("name", o.name).String("state", o.state))
			} else if all {
				table.Row(o.name, "-", "-", "-", "-", "-", "-", "-", "-", o.state)
			}
		}
	}
	return endTable(out, table, len(s.logs), s.unread())
}

func (s *selection) listPartition(table *Table, t target) error {
	f := partitionFigures{lastTime: record.NoTimestamp}
	log, err := s.app.openTarget(t)
	if err == nil {
		f, err = figuresOf(log)
		log.Close()
	}
	state, style := layout.Live.String(), Style("")
	if err != nil {
		if state, style = s.cannotRead(t, err), Bad; state == layout.Deleted.String() {
			return nil
		}
	}
	out, topic, directory := s.app.Out, cmp.Or(t.Topic, t.path), ""
	if len(s.dirs) > 1 {
		directory = filepath.Dir(t.path)
	}
	if !out.JSON() {
		to, dirty := f.clean(out)
		return table.Row(topic, t.Partition, f.Start, f.End, f.Segments, out.Size(f.Size), to, dirty, timeTextSeconds(f.lastTime), Styled(style, state), directory)
	}
	obj := out.Object("partition").String("topic", topic).Int("partition", int64(t.Partition)).
		Int("start_offset", f.Start).Int("end_offset", f.End).Int("segments", int64(f.Segments)).
		Int("size", f.Size).Time("last_time", f.lastTime).String("state", state)
	if f.compacted {
		obj.Int("cleaned_to", f.FirstDirty).Int("clean_size", f.CleanBytes).Int("dirty_size", f.DirtyBytes)
	} else {
		obj.Null("cleaned_to")
	}
	if directory != "" {
		obj.Text("directory", directory)
	}
	return out.Emit(obj)
}

// isDamage reports whether an error is about what is stored.
func isDamage(err error) bool { return status(err) == statusDamage }
