package erase

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
)

// maxRangesShown limits the ranges of offsets in a line of text.
const maxRangesShown = 20

// describe returns a phrase for each kind of thing that the log loses.
func (e erased) describe() (phrases []string) {
	if e.Records > 0 {
		at := "offsets"
		if e.Records == 1 {
			at = "offset"
		}
		phrases = append(phrases, fmt.Sprintf("%s in %s, at %s %s",
			app.Plural(e.Records, "record", "records"), app.Plural(int64(len(e.Segments)), "segment", "segments"), at, e.OffsetsText(maxRangesShown)))
	}
	if e.Deleted > 0 {
		phrases = append(phrases, app.Plural(e.Deleted, "record", "records")+" below the log start")
	}
	for _, path := range e.Files {
		phrases = append(phrases, "the file "+path+", which was set aside, with any damaged batches in it")
	}
	return phrases
}

// printLogs prints the logs that have a match.
func (o *eraseOptions) printLogs(s *selection.Selection, logs []erased, dryRun bool) (err error) {
	out, verb := o.app.Out, "erased"
	if dryRun {
		verb = "would erase"
	}
	for _, e := range logs {
		if !e.matches() {
			continue
		}
		if out.JSON() {
			err = errors.Join(err, o.emit(e, s.Label(e.Target), dryRun))
			continue
		}
		o.app.LogHeading(s.Label(e.Target))
		for _, phrase := range e.describe() {
			err = errors.Join(err, out.Linef("%s %s", verb, phrase))
		}
		for _, note := range e.Clients.Notes() {
			o.app.Warnf("%s: %s", e.Name(), note)
		}
	}
	return err
}

func (o *eraseOptions) emit(e erased, partition string, dryRun bool) error {
	for _, s := range e.Segments {
		if err := o.app.Out.Emit(o.app.LogObject("erased_segment", partition).Int("base_offset", s.BaseOffset).Int("next_offset", s.NextOffset).
			Int("records", s.Records).Int("size_before", s.Before.Bytes).Int("size_after", s.After.Bytes)); err != nil {
			return err
		}
	}
	obj := o.app.LogObject("erased", partition).Int("records", e.Records).Int("segments", int64(len(e.Segments)))
	addRanges := func(key string, ranges []seglog.OffsetRange) {
		obj.Array(key, func() {
			for _, r := range ranges {
				obj.Element(func() { obj.Int("first", r.First).Int("last", r.Next-1) })
			}
		})
	}
	addRanges("offsets", e.Offsets)
	obj.Bool("more_offsets", e.MoreOffsets).Int("records_below_start", e.Deleted).Value("files", orEmpty(e.Files)).
		Int("end_offset", e.End).Bool("dry_run", dryRun)
	if notes := e.Clients.Notes(); len(notes) > 0 {
		addRanges("kafka_stalls", e.Clients.Stalls)
		obj.Value("notes", notes)
		addRanges("kafka_emptied", e.Clients.Emptied)
	}
	return o.app.Out.Emit(obj)
}

// orEmpty keeps an empty list from becoming null in JSON.
func orEmpty[T any](list []T) []T { return append([]T{}, list...) }

// printAll prints the logs, their total, and what may still have the bytes.
func (o *eraseOptions) printAll(s *selection.Selection, logs []erased, dryRun bool) error {
	err := o.printLogs(s, logs, dryRun)
	var records, partitions int64
	searched := map[string]bool{}
	for _, e := range logs {
		searched[e.Topic] = true
		records += e.Records + e.Deleted
		if e.matches() {
			partitions++
		}
	}
	out, r := o.app.Out, remainsOf(s, logs)
	if len(o.given) > 0 {
		r.unsearched, r.leftOut = unselected(s), o.leftOut
		r.Files = app.Unique(append(r.Files, o.strayDirs(s)...))
	}
	if len(o.offsets) == 0 { // an offset says nothing about the records of another topic
		r.Topics = slices.DeleteFunc(r.Topics, func(topic string) bool { return searched[topic] })
	}
	if !o.Refused { // the refused logs are not counted
		err = errors.Join(err, o.reportKeys(dryRun))
	}
	if dryRun && partitions == 0 && slices.ContainsFunc(logs, o.mayHaveCopies) {
		o.app.Warnf("deleted files, a torn tail, a journal or the store may still have such records; --yes removes those copies")
	}
	if out.JSON() {
		obj := out.Object("erase_summary").Int("records", records).Int("partitions", partitions).Bool("dry_run", dryRun).Bool("refused", o.Refused)
		return errors.Join(err, out.Emit(r.addTo(obj)))
	}
	total := fmt.Sprintf("%s in %s", app.Plural(records, "record", "records"), app.Plural(partitions, "partition", "partitions"))
	switch {
	case o.Refused:
		return errors.Join(err, out.Linef("would erase nothing, because of the refusal (dry run)"))
	case partitions == 0:
		err = errors.Join(err, out.Linef("no record matches, so nothing was erased"))
	case dryRun:
		err = errors.Join(err, out.Linef("would erase %s (dry run)", total))
	case !s.Single:
		err = errors.Join(err, out.Linef("erased %s", total))
	}
	err = errors.Join(err, out.Linef("these may still have the bytes:"))
	for _, note := range r.notes() {
		err = errors.Join(err, out.Linef("  %s", note))
	}
	return err
}

// remains is what may still have the bytes of several logs.
type remains struct {
	seglog.EraseRemains
	forwarded       []string       // the URLs of clusters
	unsearched      []string       // other partitions of the topics
	leftOut         app.OrderedSet // internal topics
	tombstones      []string       // a note for each log that loses some
	replicasUnknown bool
}

func remainsOf(s *selection.Selection, logs []erased) (r remains) {
	for _, e := range logs {
		r.Stores = append(r.Stores, e.Remains.Stores...)
		r.RestoredCopy = r.RestoredCopy || e.Remains.RestoredCopy
		r.Files = append(r.Files, e.Remains.Files...)
		r.Topics = append(r.Topics, e.Remains.Topics...)
		if e.Remains.Tombstones > 0 {
			r.tombstones = append(r.tombstones,
				fmt.Sprintf("the cache of a consumer that had not read the erased tombstone at offset %d of %s", e.Remains.LastTombstone, e.Name()))
		}
		r.Replicas = append(append(r.Replicas, e.Remains.Replicas...), e.OtherReplicas()...)
		if e.Remains.Until.After(r.Until) {
			r.Until = e.Remains.Until
		}
		if e.Forwarded != "" {
			r.forwarded = append(r.forwarded, e.Forwarded)
		}
		if e.Home != nil && brokermeta.HadBroker(s.App.FS, e.Home.Path) {
			_, err := e.Home.Cluster()
			r.replicasUnknown = r.replicasUnknown || err != nil
		}
	}
	r.Stores, r.Files, r.forwarded = app.Unique(r.Stores), app.Unique(r.Files), app.Unique(r.forwarded)
	r.Topics = slices.Compact(slices.Sorted(slices.Values(r.Topics)))
	r.Replicas = slices.Compact(slices.Sorted(slices.Values(r.Replicas)))
	return r
}

// strayDirs returns the stray and future directories of the topics that --topic selects. Their partitions may have no
// other directory here, and are then not searched.
func (o *eraseOptions) strayDirs(s *selection.Selection) (paths []string) {
	for _, home := range s.Dirs {
		for _, other := range home.Others {
			d, _ := layout.ParseDir(other.Name)
			selects := func(pattern string) bool { ok, _ := filepath.Match(pattern, d.Topic); return ok }
			searched := slices.Contains(home.PartitionsOf(d.Topic), layout.Dir{Topic: d.Topic, Partition: d.Partition})
			if (d.State == layout.Stray || d.State == layout.Future) && !searched && slices.ContainsFunc(o.topics, selects) {
				paths = append(paths, filepath.Join(home.Path, other.Name))
			}
		}
	}
	return paths
}

// unselected returns the other partitions of the selected topics, in the same log directories or on other brokers.
func unselected(s *selection.Selection) (names []string) {
	for topic, logs := range s.ByTopic {
		others := map[int32]bool{}
		for _, home := range (&selection.Selection{Logs: logs}).Homes() {
			for _, p := range home.PartitionsOf(topic) {
				others[p.Partition] = true
			}
			if cluster, _ := home.Cluster(); cluster.Topic(topic) != nil {
				for n := range cluster.Topic(topic).Partitions {
					others[n] = true
				}
			}
		}
		for _, t := range logs {
			others[t.Partition] = false
		}
		for _, n := range slices.Sorted(maps.Keys(others)) {
			if others[n] {
				names = append(names, logdir.Target{Dir: layout.Dir{Topic: topic, Partition: n}}.Name())
			}
		}
	}
	return names
}

func (r remains) notes() (notes []string) {
	if len(r.unsearched) > 0 {
		list := app.OrderedSet{List: r.unsearched}
		notes = append(notes, "the partitions that were not searched: "+list.String())
	}
	if len(r.leftOut.List) > 0 {
		notes = append(notes, "the internal topics, which were left out: "+r.leftOut.String())
	}
	if r.replicasUnknown {
		notes = append(notes, "other replicas, which are unknown without the cluster's metadata; see --metadata-dir",
			"Kafka's remote storage, if the topic uses it, which is unknown too")
	}
	for _, url := range r.forwarded {
		notes = append(notes, url+", to which the server forwards")
	}
	return slices.Concat(notes, r.tombstones, r.Notes())
}

func (r remains) addTo(obj *app.Object) *app.Object {
	until := int64(-1)
	if !r.Until.IsZero() {
		until = r.Until.UnixMilli()
	}
	return obj.Value("remains", r.notes()).Value("stores", orEmpty(r.Stores)).Time("stores_until", until).
		Value("replicas", orEmpty(r.Replicas)).Value("forwarded_to", orEmpty(r.forwarded)).Value("unsearched", orEmpty(r.unsearched)).
		Value("topics", orEmpty(r.Topics))
}
