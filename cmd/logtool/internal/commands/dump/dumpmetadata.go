package dump

import (
	"errors"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/internal/files/producerstate"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/internal/vfs"
)

// snapshot dumps a producer snapshot.
func (d *dumper) snapshot(path string) error {
	d.app.Verbosef("reading %s", path)
	entries, err := producerstate.ReadFile(d.app.FS, path)
	if err != nil {
		return err
	}
	var table *app.Table
	if !d.out.JSON() {
		table = d.out.Table(app.Right("PRODUCER"), app.Right("EPOCH"), app.Right("FIRST SEQUENCE"), app.Right("LAST SEQUENCE"),
			app.Right("LAST OFFSET"), app.Left("TIME"), app.Right("TXN START"), app.Right("COORDINATOR EPOCH"))
	}
	for _, e := range entries {
		d.left--
		if d.left < 0 {
			break
		}
		if err := d.producer(table, e); err != nil {
			return err
		}
	}
	if table == nil {
		return nil
	}
	return table.Flush()
}

func (d *dumper) producer(table *app.Table, e producerstate.Entry) error {
	if table != nil {
		return table.Row(e.ProducerID, e.ProducerEpoch,
			numberText(int64(e.FirstSequence()), e.HasBatch()), numberText(int64(e.LastSequence), e.HasBatch()),
			numberText(e.LastOffset, e.HasBatch()), app.TimeText(e.Timestamp),
			numberText(e.CurrentTxnFirstOffset, e.HasOpenTxn()), numberText(int64(e.CoordinatorEpoch), e.CoordinatorEpoch >= 0))
	}
	return d.out.Emit(d.out.Object("producer").Int("producer_id", e.ProducerID).Int("producer_epoch", int64(e.ProducerEpoch)).
		Int("first_sequence", int64(e.FirstSequence())).Int("last_sequence", int64(e.LastSequence)).
		Int("last_offset", e.LastOffset).Int("offset_delta", int64(e.OffsetDelta)).Time("time", e.Timestamp).
		Int("transaction_first_offset", e.CurrentTxnFirstOffset).Int("coordinator_epoch", int64(e.CoordinatorEpoch)))
}

func (d *dumper) leaderEpochs(path string) error {
	entries, err := leaderepoch.ReadFile(d.app.FS, path)
	if err != nil {
		return err
	}
	var table *app.Table
	if !d.out.JSON() {
		table = d.out.Table(app.Right("EPOCH"), app.Right("START OFFSET"))
	}
	for _, e := range entries {
		d.left--
		if d.left < 0 {
			break
		}
		if table == nil {
			err = d.out.Emit(d.out.Object("leader_epoch").Int("epoch", int64(e.Epoch)).Int("start_offset", e.StartOffset))
		} else {
			err = table.Row(e.Epoch, e.StartOffset)
		}
		if err != nil {
			return err
		}
	}
	if table == nil {
		return nil
	}
	return table.Flush()
}

// offsetCheckpoint dumps one of the four checkpoint files that hold an offset per partition. It shows
// the valid lines of a damaged file.
func (d *dumper) offsetCheckpoint(path string) error {
	entries, problems, err := checkpoint.ReadOffsets(d.app.FS, path)
	if err != nil {
		return err
	}
	var table *app.Table
	if !d.out.JSON() {
		table = d.out.Table(app.Left("TOPIC"), app.Right("PARTITION"), app.Right("OFFSET"))
	}
	for _, e := range entries {
		d.left--
		if d.left < 0 {
			break
		}
		if table == nil {
			err = d.out.Emit(d.out.Object("offset_checkpoint").Text("topic", e.Topic).Int("partition", int64(e.Partition)).Int("offset", e.Offset))
		} else {
			err = table.Row(app.Escaped(e.Topic), e.Partition, e.Offset)
		}
		if err != nil {
			return err
		}
	}
	if table != nil {
		if err := table.Flush(); err != nil {
			return err
		}
	}
	var errs []error
	for _, p := range problems {
		errs = append(errs, p)
	}
	return errors.Join(errs...)
}

func (d *dumper) partitionMetadata(path string) error {
	m, err := checkpoint.ReadPartitionMetadata(d.app.FS, path)
	if err != nil {
		return err
	}
	return d.pairs("partition_metadata", []pair{{"version", int64(m.Version)}, {"topic_id", m.TopicID.String()}})
}

func (d *dumper) metaProperties(path string) error {
	m, err := checkpoint.ReadMetaProperties(d.app.FS, path)
	if err != nil {
		return err
	}
	pairs := []pair{{"version", int64(m.Version)}, {"cluster_id", nil}, {"node_id", nil}, {"directory_id", nil}}
	if m.ClusterID != "" {
		pairs[1].value = m.ClusterID
	}
	if m.NodeID != checkpoint.NoNodeID {
		pairs[2].value = int64(m.NodeID)
	}
	if !m.DirectoryID.IsZero() {
		pairs[3].value = m.DirectoryID.String()
	}
	return d.pairs("meta_properties", pairs)
}

func (d *dumper) cleanShutdown(path string) error {
	epoch, known, err := checkpoint.ReadCleanShutdown(d.app.FS, path)
	if err != nil {
		return err
	}
	value := any(nil)
	if known {
		value = epoch
	}
	return d.pairs("clean_shutdown", []pair{{"broker_epoch", value}})
}

func (d *dumper) seglogState(path string) error {
	s, err := checkpoint.ReadState(d.app.FS, path)
	if err != nil {
		return err
	}
	pairs := []pair{{"log_start_offset", s.LogStartOffset}, {"recovery_point", s.RecoveryPoint}, {"durable_end_offset", s.DurableEnd}}
	if c := s.Clean; c != nil {
		pairs = append(pairs, pair{"clean_end_offset", c.EndOffset}, pair{"clean_segment", c.Segment}, pair{"clean_size", c.Size})
	} else {
		pairs = append(pairs, pair{"clean_end_offset", nil})
	}
	return d.pairs("seglog_state", pairs)
}

// text shows a plain text file, with control characters escaped.
func (d *dumper) text(path string) error {
	b, err := vfs.ReadFile(d.app.FS, path, 1<<20)
	if err != nil {
		return err
	}
	content := strings.TrimRight(string(b), "\n")
	if d.out.JSON() {
		return d.out.Emit(d.out.Object("text").Text("file", path).Bytes("content", []byte(content)))
	}
	return d.out.Linef("%s", app.Escaped(content))
}

// tiers dumps the list of remote segments.
func (d *dumper) tiers(path string) error {
	list, err := tier.ReadList(d.app.FS, filepath.Dir(path))
	if list == nil {
		return err
	}
	table := d.out.Table(app.Right("BASE OFFSET"), app.Right("NEXT OFFSET"), app.Right("SIZE"), app.Left("MAX TIME"), app.Left("OBJECT"))
	if d.out.JSON() {
		d.out.Emit(d.out.Object("tiers").Text("file", path).Text("store", list.Store).Int("start_offset", list.Start))
	} else {
		d.out.Linef("store %s, log start %d", app.Escaped(list.Store), list.Start)
	}
	for _, s := range list.Slice()[:min(int64(list.Len()), d.left)] {
		if d.out.JSON() {
			d.out.Emit(d.out.Object("remote_segment").Int("base_offset", s.BaseOffset).Int("next_offset", s.Next).Int("size", s.Size).
				Time("max_time", s.MaxTimestamp).Text("object", s.Key+tier.LogSuffix))
		} else {
			table.Row(s.BaseOffset, s.Next, s.Size, app.TimeText(s.MaxTimestamp), app.Escaped(s.Key+tier.LogSuffix))
		}
	}
	return app.EndTable(d.out, table, list.Len(), nil)
}

// pair is a line of a small file: a name, and a string, an int64 or nil.
type pair struct {
	name  string
	value any
}

func (d *dumper) pairs(kind string, pairs []pair) error {
	if d.out.JSON() {
		obj := d.out.Object(kind)
		for _, p := range pairs {
			switch v := p.value.(type) {
			case nil:
				obj.Null(p.name)
			case int64:
				obj.Int(p.name, v)
			case string:
				obj.Text(p.name, v)
			}
		}
		return d.out.Emit(obj)
	}
	table := d.out.Table(app.Left(""), app.Left("")).Plain()
	for _, p := range pairs {
		switch v := p.value.(type) {
		case nil:
			table.Row(p.name, "-")
		case int64:
			table.Row(p.name, strconv.FormatInt(v, 10))
		case string:
			table.Row(p.name, app.Escaped(v))
		}
	}
	return table.Flush()
}
