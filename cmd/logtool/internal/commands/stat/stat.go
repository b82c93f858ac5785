package stat

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/profile"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/leaderepoch"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

type statOptions struct {
	scan   bool
	topics []string
}

func newStatCommand(a *app.App) *cobra.Command {
	var opts statOptions
	cmd := &cobra.Command{
		Use:   "stat PATH...",
		Short: "summarize a log or a log directory",
		Long: `Print statistics of a log or a log directory. For a single log, it reads every batch
header. Nothing is written, so a writer or a broker may be running.

--scan reads every record and verifies checksums. It adds size histograms, compression
savings, the number of distinct keys (an estimate, typically within 1%), the heaviest
keys, and the number of out-of-order timestamps. Only --scan counts the records in
compressed batches of the formats before Kafka 0.11.

Records below the log start stay in their segment until it is deleted. In JSON, records
includes them, and readable_records is added if there are any.

The records of offloaded segments are counted only with both --scan and --remote. A PATH
may be the URL of a store or of a partition in it; only --scan then downloads records.`,
		Example: `  logtool stat orders-0
  logtool stat orders-0 --scan -o json`,
		GroupID:           app.GroupInspect,
		Args:              app.SomeArgs("DIR"),
		ValidArgsFunction: app.CompleteDirs,
		Annotations:       app.ExitStatus("0 done, 1 could not read, 2 usage, 3 damage found."),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := selection.SelectWhole(a, args, opts.topics)
			if err != nil {
				return err
			}
			if s.Single {
				return opts.run(cmd.Context(), a, s.Logs[0])
			}
			f, err := surveyAll(cmd.Context(), s, opts.scan, false)
			if err == nil {
				err = printFigures(s, f)
			}
			return cmp.Or(err, s.Unread())
		},
	}
	cmd.Flags().BoolVar(&opts.scan, "scan", false, "read every record: checksums, histograms, codecs, keys, timestamp order")
	selection.AddTopicFlag(cmd, &opts.topics)
	return cmd
}

func (o *statOptions) run(ctx context.Context, a *app.App, t logdir.Target) error {
	dir := t.Path
	defer a.Pin(dir)()
	log, err := a.OpenLog(dir)
	if err != nil {
		return err
	}
	defer log.Close()
	s := newFigures(a, dir, nil)
	if o.scan {
		s.profile = profile.New(t.Topic, false)
	}
	segments, err := s.read(ctx, log)
	if err != nil {
		return err
	}
	s.surroundings(segments[len(segments)-1])
	if d, err := log.Dirtiness(); err == nil && d.FirstDirty > log.Tiers().LocalStart {
		s.dirtiness, s.cleaned = d, true
	}
	if a.Out.JSON() {
		err = s.emit()
	} else {
		err = s.print()
	}
	if err == nil && s.damage > 0 {
		err = app.Hint(fmt.Errorf("%s: %w", dir, s.damaged()), "logtool verify "+typed.ShellWord(dir))
	}
	return err
}

// figures is what stat prints for one log.
type figures struct {
	app     *app.App
	dir     string
	profile *profile.Profile // nil unless every record is read
	it      record.Iterator

	stats            seglog.Stats
	tiers            seglog.Tiers
	unread           int64 // offloaded segments whose records are not counted
	records, control int64
	deleted          int64 // those of the records that are below the log start
	batches          int64
	uncounted        int64 // batches whose number of records is not in their header
	damage           int64
	codecs           [8]int64
	magics           [3]int64
	first, last      int64 // timestamps

	dirtiness       seglog.Dirtiness // if cleaned
	cleaned         bool
	close           string
	topicID         string
	leaderEpoch     int64
	hasLeaderEpochs bool
}

func newFigures(a *app.App, dir string, p *profile.Profile) *figures {
	return &figures{app: a, dir: dir, profile: p, first: record.NoTimestamp, last: record.NoTimestamp}
}

// read collects the figures of all segments of a log.
func (s *figures) read(ctx context.Context, log *seglog.Log) (segments []seglog.SegmentInfo, err error) {
	s.stats, s.tiers, err = statsOf(s.app, log)
	if err != nil {
		return nil, err
	}
	if segments, err = s.app.Segments(log); err != nil {
		return nil, err
	}
	if err := s.count(ctx, segments); err != nil {
		return nil, err
	}
	s.damage = max(s.damage, int64(len(s.stats.Recovery.Damaged))) // some damage is not visible in the headers
	for _, m := range s.stats.Recovery.Missing {
		s.damage++
		s.app.Notef("%s", logfiles.DescribeMissing(s.app.FS, s.dir, m))
	}
	return segments, nil
}

// damaged returns an error if damage was found.
func (s *figures) damaged() error {
	if s.damage == 0 {
		return nil
	}
	return app.Damagef("%s damaged", app.Plural(s.damage, "range is", "ranges are"))
}

// count reads the headers of all batches. It uses the segment sizes from when the log was opened, so
// concurrent appends are not counted.
func (s *figures) count(ctx context.Context, segments []seglog.SegmentInfo) error {
	download, total := s.profile != nil && s.app.HasStore(s.dir), s.stats.Size
	if download {
		release, err := s.app.Flatten(s.dir)
		defer release()
		if err != nil {
			return err
		}
		total += s.tiers.OffloadedBytes
	}
	progress := s.app.Progress("reading " + s.app.Shown(s.dir))
	defer progress.Clear()
	w := segment.Walker{SkipChecksums: s.profile == nil}
	defer s.it.Close()
	done := int64(0)
	for _, info := range segments {
		if info.Offloaded && !download {
			s.unread++
			continue
		}
		path := ondisk.LogPath(s.app.FS, s.dir, info)
		err := s.segment(ctx, &w, path, info, func(pos int64) { progress.Update(done+pos, total) })
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.ErrUnexpectedEOF) {
			s.app.Verbosef("%s was deleted or truncated while it was read", path)
			continue
		}
		if err != nil {
			return err
		}
		if info.Size == 0 && info.IndexEntries > 0 && !info.Active {
			s.damage++
			s.app.Notef("%s: the log is empty, but its index is not", path)
		}
		done += info.Size
		s.last = later(s.last, info.MaxTimestamp)
	}
	if s.unread > 0 {
		s.first, s.last = record.NoTimestamp, lastTimeOf(segments)
	}
	return nil
}

// later returns the later of two timestamps. NoTimestamp is -1, so max would prefer it to a time before 1970.
func later(a, b int64) int64 {
	if a == record.NoTimestamp || b != record.NoTimestamp && b > a {
		return b
	}
	return a
}

func (s *figures) segment(ctx context.Context, w *segment.Walker, path string, info seglog.SegmentInfo, progress func(int64)) error {
	f, _, err := s.app.OpenFile(path)
	if err != nil {
		return err
	}
	defer f.Close()
	w.Reset(f, info.BaseOffset, 0, info.Size)
	for w.Next() {
		if err := app.Interrupted(ctx); err != nil {
			return err
		}
		if err := s.part(w); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		progress(w.Part().Position)
	}
	if err := w.Err(); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

func (s *figures) part(w *segment.Walker) error {
	p := w.Part()
	if p.Kind != segment.Whole {
		s.damage++
		return nil
	}
	// Most batches need only their header, which is already in memory.
	head, err := w.Bytes(record.HeaderSize)
	if err != nil {
		return err
	}
	s.batches++
	if s.profile != nil { // a backup has no index that would say it
		s.last = later(s.last, p.Summary.MaxTimestamp)
	}
	s.magics[p.Summary.Magic]++
	attributes := attributesOf(head, p.Summary.Magic)
	s.codecs[attributes.Codec()&7]++
	hasStart := p.Summary.BaseOffset < s.stats.Start && s.stats.Start <= p.Summary.LastOffset
	if s.first == record.NoTimestamp || s.profile != nil || hasStart || (s.last < 0 && p.Summary.MaxTimestamp < 0) {
		return s.decode(w)
	}
	before := s.records
	s.countHeader(head, p.Summary.Magic, attributes)
	if p.Summary.LastOffset < s.stats.Start {
		s.deleted += s.records - before
	}
	return nil
}

// attributesOf returns the flags of a batch from its header.
func attributesOf(head []byte, magic int8) record.Attributes {
	if magic < record.MagicV2 {
		return record.Attributes(head[17])
	}
	return record.Attributes(binary.BigEndian.Uint16(head[21:]))
}

// countHeader counts the records of a batch from its header.
func (s *figures) countHeader(head []byte, magic int8, attributes record.Attributes) {
	switch {
	case magic < record.MagicV2 && attributes.Codec() != record.None:
		s.uncounted++
	case magic < record.MagicV2:
		s.records++
	default:
		count := int64(int32(binary.BigEndian.Uint32(head[57:])))
		if attributes.Control() {
			s.control += count
		} else {
			s.records += count
		}
	}
}

// decode counts the records of a batch one by one.
func (s *figures) decode(w *segment.Walker) error {
	b, err := w.Batch()
	if err != nil {
		return err
	}
	profiled := s.profile != nil && !b.IsControl()
	err = s.it.Reset(b)
	for err == nil && s.it.Next() {
		if s.first == record.NoTimestamp {
			s.first = s.it.Record().Timestamp
		}
		if b.MaxTimestamp() < 0 { // neither headers nor indexes show times before 1970
			s.last = later(s.last, s.it.Record().Timestamp)
		}
		if b.IsControl() {
			s.control++
		} else {
			s.records++
			if s.it.Record().Offset < s.stats.Start {
				s.deleted++
			}
		}
		if profiled {
			s.profile.Record(b, s.it.Record())
		}
	}
	if profiled {
		s.profile.EndBatch(b)
	}
	if err != nil || s.it.Err() != nil {
		s.damage++
	}
	return nil
}

// surroundings reads the partition's metadata files and the directory's cleaner checkpoint.
func (s *figures) surroundings(active seglog.SegmentInfo) {
	if m, err := checkpoint.ReadPartitionMetadata(s.app.FS, filepath.Join(s.dir, layout.PartitionMetadataName)); err == nil {
		s.topicID = m.TopicID.String()
	}
	if epochs, err := leaderepoch.ReadFile(s.app.FS, filepath.Join(s.dir, layout.LeaderEpochCheckpointName)); err == nil && len(epochs) > 0 {
		s.leaderEpoch, s.hasLeaderEpochs = int64(epochs[len(epochs)-1].Epoch), true
	}
	if t := logdir.TargetAt(s.app, s.dir); t.Home != nil {
		s.dirtiness.FirstDirty, s.cleaned = t.Home.Checkpointed(layout.CleanerOffsetName, t.Dir)
	}
	s.close = s.lastClose(active)
}

// lastClose describes how the log was last closed.
func (s *figures) lastClose(active seglog.SegmentInfo) string {
	if s.app.InStore(s.dir) != nil {
		return "unknown: it is in a store"
	}
	if ondisk.HeldByWriter(s.app.FS, s.dir) {
		return "open: a writer is at work"
	}
	state, err := (&checkpoint.StateFiles{FS: s.app.FS, Dir: s.dir}).Read()
	switch {
	case err == nil && state.Clean != nil && state.Clean.Segment == active.BaseOffset && state.Clean.Size == active.Size:
		return "clean"
	case err == nil && state.Clean != nil:
		return "clean, but changed since"
	case err == nil:
		return "not clean: the end is checked when it is opened for writing"
	case !errors.Is(err, fs.ErrNotExist):
		return "unknown: " + err.Error()
	}
	parent := filepath.Join(s.dir, "..")
	if _, err := s.app.FS.Stat(filepath.Join(parent, layout.MetaPropertiesName)); err != nil {
		return "unknown: no broker's directory around it"
	}
	if _, err := s.app.FS.Stat(filepath.Join(parent, layout.CleanShutdownName)); err == nil {
		return "clean, by a broker"
	}
	return "not clean: the broker did not shut down"
}

func (s *figures) print() error {
	table := s.app.Out.Table(app.Left(""), app.Left("")).Plain()
	out := s.app.Out
	table.Row("directory", app.Escaped(s.dir))
	table.Row("offsets", fmt.Sprintf("[%d, %d)", s.stats.Start, s.stats.End))
	table.Row("records", s.recordsText())
	table.Row("segments", s.segmentsText())
	table.Row("log size", out.Size(s.stats.Size))
	if sumOf(s.tiers).addRows(out, table); s.tiers.RemoteSegments > 0 {
		table.Row("local start", s.tiers.LocalStart)
		table.Row("store", app.Escaped(s.tiers.Store))
	}
	table.Row("times", s.timesText())
	table.Row("codecs", s.codecsText())
	table.Row("cleaned to", s.cleanedText())
	if p := s.app.InStore(s.dir); p != nil {
		table.Row("store", storeText(p))
	} else {
		table.Row("last close", s.close)
	}
	if s.topicID != "" {
		table.Row("topic id", s.topicID)
	}
	if s.hasLeaderEpochs {
		table.Row("epoch", s.leaderEpoch)
	}
	if err := table.Flush(); err != nil || s.profile == nil {
		return err
	}
	return printProfile(out, s.profile.Summary())
}

func (s *figures) recordsText() string {
	if s.unread > 0 && s.app.InStore(s.dir) != nil {
		return "not counted (--scan downloads them)"
	}
	text := fmt.Sprintf("%s in %s", app.Commas(s.records), app.Plural(s.batches, "batch", "batches"))
	if s.deleted > 0 {
		text = fmt.Sprintf("%s from the log start %d on; the files have %s", app.Commas(s.records-s.deleted), s.stats.Start, text)
	}
	if s.control > 0 {
		text += fmt.Sprintf(", and %s", app.Plural(s.control, "control record", "control records"))
	}
	if s.uncounted > 0 {
		text += fmt.Sprintf(", not counting %s (use --scan)", app.Plural(s.uncounted, "old batch", "old batches"))
	}
	if s.unread > 0 {
		text += fmt.Sprintf(", not counting %s (use --scan and --remote)", app.Plural(s.unread, "offloaded segment", "offloaded segments"))
	}
	return text
}

func (s *figures) segmentsText() string {
	if p := s.app.InStore(s.dir); p != nil && p.Cluster {
		return app.Commas(int64(s.stats.Segments))
	}
	return fmt.Sprintf("%s (%s sealed, 1 active)", app.Commas(int64(s.stats.Segments)), app.Commas(int64(s.stats.Segments-1)))
}

func (s *figures) timesText() string {
	if s.first == record.NoTimestamp && s.last == record.NoTimestamp {
		return "-"
	} else if s.unread > 0 {
		return "up to " + app.TimeText(s.last)
	}
	return app.TimeText(s.first) + " to " + app.TimeText(s.last)
}

func (s *figures) codecsText() string {
	var words []string
	for codec, n := range s.codecs {
		if n > 0 {
			words = append(words, fmt.Sprintf("%s %s", record.Codec(codec), app.Commas(n)))
		}
	}
	for magic, n := range s.magics[:record.MagicV2] {
		if n > 0 {
			words = append(words, fmt.Sprintf("(%s of magic %d)", app.Commas(n), magic))
		}
	}
	if len(words) == 0 {
		return "-"
	}
	return strings.Join(words, " ")
}

func (s *figures) cleanedText() string {
	if !s.cleaned {
		return "0 (never compacted)"
	}
	out := s.app.Out
	return fmt.Sprintf("%d (%s clean, %s dirty)", s.dirtiness.FirstDirty, out.Size(s.dirtiness.CleanBytes), out.Size(s.dirtiness.DirtyBytes))
}

func (s *figures) emit() error {
	out := s.app.Out
	obj := out.Object("log").Text("directory", s.dir).Int("start_offset", s.stats.Start).Int("end_offset", s.stats.End)
	obj.Int("records", s.records).Int("control_records", s.control).Int("batches", s.batches).Int("uncounted_batches", s.uncounted)
	if s.deleted > 0 {
		obj.Int("readable_records", s.records-s.deleted)
	}
	obj.Int("segments", int64(s.stats.Segments)).Int("size", s.stats.Size).Int("damaged_places", s.damage)
	if addTierKeys(obj, s.tiers); s.unread > 0 {
		obj.Int("uncounted_segments", s.unread)
	}
	obj.Time("first_time", s.first).Time("last_time", s.last)
	obj.Array("codecs", func() {
		for codec, n := range s.codecs {
			if n > 0 {
				obj.Element(func() { obj.String("codec", record.Codec(codec).String()).Int("batches", n) })
			}
		}
	})
	if s.cleaned {
		obj.Int("cleaned_to", s.dirtiness.FirstDirty).Int("clean_size", s.dirtiness.CleanBytes).Int("dirty_size", s.dirtiness.DirtyBytes)
	} else {
		obj.Null("cleaned_to")
	}
	obj.Text("last_close", s.close)
	if s.topicID != "" {
		obj.String("topic_id", s.topicID)
	} else {
		obj.Null("topic_id")
	}
	if s.hasLeaderEpochs {
		obj.Int("leader_epoch", s.leaderEpoch)
	} else {
		obj.Null("leader_epoch")
	}
	if s.profile != nil {
		obj.Value("scan", s.profile.Summary())
	}
	return out.Emit(obj)
}
