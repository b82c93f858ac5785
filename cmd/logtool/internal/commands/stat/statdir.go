package stat

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/profile"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/cmd/logtool/internal/stores"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
)

// logSums are the totals of several logs.
type logSums struct {
	partitions, segments int
	size, offsets        int64
	compacted            int
	clean, dirty         int64 // bytes of those that were compacted

	tierSums
	unread int64 // offloaded segments that a scan has not read

	records int64 // counted one by one, if scan is set
	deleted int64 // those of the records that are below the start of their log
	scan    *profile.Summary
}

func (sum *logSums) add(one partitionFigures, counted *figures) {
	sum.addTiers(one.tiers)
	sum.unread += counted.unread
	sum.partitions++
	sum.segments += one.Segments
	sum.size += one.Size
	sum.offsets += one.End - one.Start
	sum.records += counted.records
	sum.deleted += counted.deleted
	if one.compacted {
		sum.compacted++
		sum.clean += one.CleanBytes
		sum.dirty += one.DirtyBytes
	}
}

// dirFigures is what stat and report print for a selection.
type dirFigures struct {
	logSums
	topics      map[string]*logSums
	others      int
	identity    checkpoint.MetaProperties
	hasIdentity bool
	close       string
}

// surveyAll adds up all logs. With scan it reads their records, one topic at a time so that
// only one profile takes memory.
func surveyAll(ctx context.Context, s *selection.Selection, scan, values bool) (dirFigures, error) {
	f := dirFigures{topics: map[string]*logSums{}}
	all := profile.New("", values)
	progress := s.App.Progress("reading")
	defer progress.Clear()
	for topic, logs := range s.ByTopic {
		sum := new(logSums)
		var p *profile.Profile
		f.topics[topic] = sum
		if scan {
			p = profile.New(topic, values)
		}
		for _, t := range logs {
			progress.Update(f.size, 0)
			one, counted, err := surveyLog(ctx, s, t, p)
			if err := app.Interrupted(ctx); err != nil {
				return f, err
			}
			if err != nil {
				if progress.Clear(); s.CannotRead(t, err) == layout.Deleted.String() {
					continue
				}
			}
			sum.add(one, counted)
			f.add(one, counted)
		}
		if scan {
			sum.scan = p.Summary()
			all.Merge(p)
		}
	}
	if scan {
		f.scan = all.Summary()
	}
	surroundingsOf(s, &f)
	return f, nil
}

// surveyLog returns the figures that it could read from a log, and an error for any damage.
func surveyLog(ctx context.Context, s *selection.Selection, t logdir.Target, p *profile.Profile) (one partitionFigures, counted *figures, err error) {
	counted = newFigures(s.App, t.Path, p)
	log, err := logdir.OpenTarget(s.App, t)
	if err != nil {
		return one, counted, err
	}
	defer log.Close()
	if one, err = figuresOf(s.App, log); p == nil {
		return one, counted, err
	}
	p.BeginLog()
	defer s.App.Pin(t.Path)()
	pinned, unread := seglog.Open(t.Path, s.App.ReadOptions(t.Path))
	if unread == nil {
		defer pinned.Close()
		_, unread = counted.read(ctx, pinned)
	}
	return one, counted, cmp.Or(err, unread, counted.damaged())
}

func surroundingsOf(s *selection.Selection, f *dirFigures) {
	var closes []string
	for _, d := range s.Homes() {
		if id, err := d.Identity(); err == nil {
			f.identity, f.hasIdentity = id, true
		}
		f.others += len(d.Others)
		switch {
		case stores.IsURL(d.Path):
			closes = append(closes, "unknown: it is in a store")
		case ondisk.HeldByWriter(d.App.FS, d.Path):
			closes = append(closes, "open: a writer or a broker is at work")
		case d.Has(layout.CleanShutdownName):
			closes = append(closes, "clean")
		default:
			closes = append(closes, "not clean, or its logs were opened one by one since")
		}
	}
	f.close = cmp.Or(strings.Join(app.Unique(closes), "; "), "unknown")
}

func printFigures(s *selection.Selection, f dirFigures) error {
	out := s.App.Out
	if out.JSON() {
		obj := out.Object("log_directory").Text("directory", strings.Join(s.Args, " ")).Int("topics", int64(len(f.topics))).
			Int("partitions", int64(f.partitions)).Int("damaged_partitions", int64(s.Damaged)).Int("unreadable_partitions", int64(s.Unreadable)).
			Int("other_directories", int64(f.others)).Int("segments", int64(f.segments)).
			Int("offsets", f.offsets).Int("size", f.size).
			Int("compacted_partitions", int64(f.compacted)).Int("clean_size", f.clean).Int("dirty_size", f.dirty).
			Text("last_close", f.close)
		if f.addKeys(obj); f.scan != nil {
			obj.Int("records", f.records)
		}
		if f.deleted > 0 {
			obj.Int("readable_records", f.records-f.deleted)
		}
		if f.unread > 0 {
			obj.Int("uncounted_segments", f.unread)
		}
		if f.hasIdentity {
			obj.String("cluster_id", f.identity.ClusterID).Int("node_id", int64(f.identity.NodeID))
		} else {
			obj.Null("cluster_id").Null("node_id")
		}
		if f.scan != nil {
			obj.Value("scan", f.scan)
		}
		return out.Emit(obj)
	}
	table := out.Table(app.Left(""), app.Left("")).Plain()
	table.Row("directory", app.Escaped(strings.Join(s.Args, " ")))
	table.Row("partitions", fmt.Sprintf("%s of %s", app.Commas(int64(f.partitions)), app.Plural(int64(len(f.topics)), "topic", "topics")))
	if s.Damaged > 0 {
		table.Row("damaged", app.Styled(app.Bad, app.Commas(int64(s.Damaged))))
	}
	if s.Unreadable > 0 {
		table.Row("unreadable", app.Styled(app.Bad, app.Commas(int64(s.Unreadable))))
	}
	if f.others > 0 {
		table.Row("others", fmt.Sprintf("%s: deleted, future, stray or unknown", app.Commas(int64(f.others))))
	}
	table.Row("segments", app.Commas(int64(f.segments)))
	table.Row("offsets", app.Commas(f.offsets))
	records := app.Commas(f.records)
	if f.deleted > 0 {
		records = fmt.Sprintf("%s from the log starts on; the files have %s", app.Commas(f.records-f.deleted), records)
	}
	if f.unread > 0 {
		table.Row("records", records+", not counting the offloaded segments (use --remote)")
	} else if f.scan != nil {
		table.Row("records", records)
	}
	table.Row("log size", out.Size(f.size))
	f.addRows(out, table)
	if f.compacted > 0 {
		table.Row("compacted", fmt.Sprintf("%s, %s clean, %s dirty", app.Plural(int64(f.compacted), "partition", "partitions"), out.Size(f.clean), out.Size(f.dirty)))
	}
	if f.hasIdentity {
		table.Row("cluster", f.identity.ClusterID)
		table.Row("node", f.identity.NodeID)
	}
	table.Row("last close", f.close)
	return cmp.Or(table.Flush(), printProfile(out, f.scan))
}

// printProfile prints the additional results of stat --scan. Output keeps a write error, so only the
// last write is checked.
func printProfile(out *app.Output, s *profile.Summary) error {
	if s == nil || len(s.Codecs) == 0 {
		return nil
	}
	section := func(columns ...app.Column) *app.Table {
		out.Linef("")
		return out.Table(columns...)
	}
	table := section(app.Left(""), app.Left("")).Plain()
	table.Row("keys", fmt.Sprintf("about %s distinct in %s with a key", app.Commas(s.DistinctKeys), app.Plural(s.Keyed, "record", "records")))
	table.Row("tombstones", app.Commas(s.Tombstones))
	if s.OutOfOrder == 0 {
		table.Row("out of order", "no record")
	} else {
		table.Row("out of order", fmt.Sprintf("%s, by up to %s", app.Plural(s.OutOfOrder, "record", "records"), durationText(s.MaxLateMs)))
	}
	table.Flush()

	table = section(app.Left("CODEC"), app.Right("BATCHES"), app.Right("STORED"), app.Right("UNCOMPRESSED"), app.Right("SAVED"))
	for _, c := range s.Codecs {
		table.Row(c.Codec, app.Commas(c.Batches), out.Size(c.Stored), out.Size(c.Uncompressed), percent(c.Uncompressed-c.Stored, c.Uncompressed))
	}
	table.Flush()
	printHistogram(section(app.Right("BATCH BYTES"), app.Right("BATCHES")), s.BatchBytes)
	printHistogram(section(app.Right("RECORDS PER BATCH"), app.Right("BATCHES")), s.BatchRecords)
	printHistogram(section(app.Right("VALUE BYTES"), app.Right("RECORDS")), s.ValueBytes)
	if s.Keyed == 0 {
		return out.Flush()
	}
	table = section(app.Right("SIZE"), app.Right("RECORDS"), app.Left("TOPIC"), app.Left("HEAVIEST KEYS"))
	for _, k := range s.HeaviestKeys {
		atLeast := ">= "
		if k.Exact {
			atLeast = ""
		}
		table.Row(atLeast+out.Size(k.Bytes), atLeast+app.Commas(k.Records), cmp.Or(k.Topic, "-"), k.Key)
	}
	return table.Flush()
}

func printHistogram(table *app.Table, buckets []profile.Bucket) {
	const width = 40
	most := int64(1)
	for _, b := range buckets {
		most = max(most, b.Count)
	}
	for _, b := range buckets {
		label := app.Commas(b.From)
		if b.To > b.From {
			label += " to " + app.Commas(b.To)
		}
		table.Row(label, app.Commas(b.Count), strings.Repeat("#", int((b.Count*width+most-1)/most)))
	}
	table.Flush()
}

func percent(part, whole int64) string {
	return fmt.Sprintf("%.0f%%", 100*float64(part)/float64(max(whole, 1)))
}

// durationText formats a duration in its two largest units.
func durationText(ms int64) string {
	units := []struct {
		name string
		ms   int64
	}{{"d", 24 * hourMs}, {"h", hourMs}, {"m", 60_000}, {"s", 1000}, {"ms", 1}}
	for len(units) > 1 && ms < units[0].ms {
		units = units[1:]
	}
	text := fmt.Sprint(ms/units[0].ms, units[0].name)
	if rest := ms % units[0].ms; len(units) > 1 && rest >= units[1].ms {
		text += fmt.Sprint(rest/units[1].ms, units[1].name)
	}
	return text
}

const hourMs = 3_600_000
