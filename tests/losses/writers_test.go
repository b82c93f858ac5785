package losses_test

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/seglog/seglog/compaction"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file has the other programs that may write the stopped partition: Kafka, earlier releases, and
// programs that use the public packages.

// kafkaWrites simulates a broker that loads the partition, appends a record for each key, rolls, and
// compacts all sealed segments into one. interop/operator runs this history with a real broker.
func (w *world) kafkaWrites(keys ...string) {
	w.removeFiles(w.files(".deleted")...)
	logs := logsOn(w.disk)
	var data, aborted []byte
	for _, name := range logs {
		data = append(data, w.readFile(w.disk, name)...)
	}
	for _, name := range w.files(".txnindex") {
		aborted = append(aborted, w.readFile(w.disk, name)...)
	}
	for _, key := range keys {
		data = append(data, w.nextBatch(key)...)
	}
	w.allowCompaction()
	batches := slices.DeleteFunc(batchesOf(data), func(part []byte) bool {
		b, err := record.Parse(part)
		w.must(err)
		return slices.ContainsFunc(w.entries, func(r entry) bool {
			return r.offset == b.BaseOffset() && r.compactable && r.producer == 0
		})
	})
	w.removeFiles(slices.Concat(logs, w.files("index"))...)
	w.must(w.disk.WriteFile(logs[0], slices.Concat(batches...)))
	w.must(w.disk.FS().SetModTime(logs[0], time.Now().Truncate(time.Millisecond)))
	w.must(w.disk.WriteFile(partition+"/"+stem(logs[0])+"txnindex", aborted))
	w.kafkaRolls()
}

// kafkaRolls begins a segment, and writes the checkpoints of a broker that has compacted all others.
func (w *world) kafkaRolls() {
	w.must(w.disk.WriteFile(partition+"/"+layout.LogName(w.end()), nil))
	if w.owner == aBrokersDir {
		w.writeCheckpoint(layout.RecoveryPointName, w.end())
		w.writeCheckpoint(layout.CleanerOffsetName, w.end())
	}
}

func (w *world) writeCheckpoint(name string, offset int64) {
	w.must(w.disk.WriteFile(root+"/"+name, fmt.Appendf(nil, "0\n1\n%s 0 %d\n", topic, offset)))
}

// end returns the log end offset, provided that the last batch is not a transaction marker.
func (w *world) end() int64 { return w.entries[len(w.entries)-1].offset + 1 }

// nextBatch returns the batch that write would append, and adds its record to the model.
func (w *world) nextBatch(key string) []byte {
	r := entry{id: fmt.Sprint("r", w.written), key: key, offset: w.end()}
	w.written++
	w.entries = append(w.entries, r)
	b := record.NewBuilder(record.BuilderOptions{BaseOffset: r.offset})
	w.must(b.AppendAt(r.offset, record.Record{
		Key: []byte(key), Value: append([]byte("value"), make([]byte, w.padding)...),
		Headers: []record.Header{{Key: r.id}}, Timestamp: time.Now().UnixMilli(),
	}))
	batch, err := b.Build()
	w.must(err)
	return batch
}

// asRelease4 runs f as version 0.4.0 would, which ignores the manifest and drops its key from the state.
func (w *world) asRelease4(f func()) {
	before := w.disk.Kill()
	w.session(f)
	w.putBack(before, layout.ManifestName)
	files := checkpoint.StateFiles{FS: w.disk.FS(), Dir: partition}
	state, err := files.Read()
	w.must(err)
	state.Manifest = 0
	w.must(files.Write(state))
}

// asRelease5 leaves the manifest as version 0.5.0 writes it, with at most four numbers in an edit.
func (w *world) asRelease5() {
	name := partition + "/" + layout.ManifestName
	text, _ := strings.CutPrefix(strings.TrimRight(string(w.readFile(w.disk, name)), "\x00"), "version 2\n")
	data := []byte("version 1\n")
	for line := range strings.Lines(text) {
		edits := strings.Split(line[:strings.LastIndex(line, " ")], "; ")
		for i, edit := range edits {
			words := strings.Fields(edit)
			edits[i] = strings.Join(words[:min(5, len(words))], " ")
		}
		body := strings.Join(edits, "; ")
		data = fmt.Appendf(data, "%s %08x\n", body, crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli)))
	}
	w.must(w.disk.WriteFile(name, data))
}

func (w *world) segmentOptions() segment.Options {
	return segment.Options{FS: w.disk.FS(), IndexMaxBytes: 4096, IndexIntervalBytes: 4096}
}

// withRound calls f with a round over all sealed segments.
func (w *world) withRound(segmentBytes int64, f func(compaction.Round)) {
	logs := logsOn(w.disk)
	active := w.baseOf(logs[len(logs)-1])
	r := compaction.Round{
		Dir: partition, Segment: w.segmentOptions(), Next: active, FirstUncleanable: active, Transactions: true,
		SegmentBytes: segmentBytes, IndexBytes: 4096, DeleteRetention: time.Hour, Now: time.Now(),
	}
	for _, name := range logs[:len(logs)-1] {
		s := segment.Open(partition, w.baseOf(name), r.Segment)
		defer s.Retire()
		w.must(s.Acquire())
		aborted, _, err := s.Aborted(nil, 0, math.MaxInt64)
		s.Release()
		if !errors.Is(err, segment.ErrUnlisted) { // a segment without transactions may have no such index
			w.must(err)
		}
		r.Sources = append(r.Sources, s)
		r.Aborted = append(r.Aborted, aborted...)
	}
	f(r)
}

// clean compacts with package compaction.
func (w *world) clean(segmentBytes int64, swap func(compaction.Group) error) (err error) {
	w.allowCompaction()
	cleaner, err := compaction.New(compaction.Options{MapBytes: 1 << 12})
	w.must(err)
	w.withRound(segmentBytes, func(r compaction.Round) { _, err = cleaner.Clean(w.t.Context(), r, swap) })
	return err
}

// swap puts the new segments of a group in the place of its sources.
func (w *world) swap(g compaction.Group) error {
	if len(g.Bases) == 0 {
		return nil
	}
	for _, s := range g.Sources {
		w.must(s.Remove())
	}
	for _, name := range w.files(".cleaned") {
		if slices.Contains(g.Bases, w.baseOf(name)) {
			w.must(w.disk.FS().Rename(name, strings.TrimSuffix(name, ".cleaned")))
		}
	}
	return nil
}

// appendSegment adds a segment with one record, with package segment.
func (w *world) appendSegment(key string) {
	offset := w.end()
	s, err := segment.Create(partition, offset, w.segmentOptions())
	w.must(err)
	w.must(s.Append(segment.Set{
		Bytes: w.nextBatch(key), LastOffset: offset, MaxTimestamp: time.Now().UnixMilli(), OffsetOfMaxTimestamp: offset,
	}))
	w.must(s.Seal())
	w.must(s.Trim())
	w.must(s.Retire())
}
