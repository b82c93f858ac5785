package interop

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/consumer"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/segment"
)

// This file writes a directory with each shape of log that seglog can leave, and a model of its records.

// topicModel is what partition 0 of a topic must have.
type topicModel struct {
	records    []Record
	hidden     map[int64]bool // the offsets of aborted and open transactions
	markers    map[int64]bool
	start, end int64
}

func (m *topicModel) add(r Record) {
	r.Offset, r.Headers = m.end, []Header{}
	m.records, m.end = append(m.records, r), m.end+1
}

func (m *topicModel) remove(chosen func(Record) bool) {
	m.records = slices.DeleteFunc(m.records, chosen)
}

func (m *topicModel) removeRange(first, next int64) {
	m.remove(func(r Record) bool { return r.Offset >= first && r.Offset < next })
}

// endTransaction ends the transaction that has all records from the offset `first` on.
func (m *topicModel) endTransaction(first int64, commit bool) {
	for offset := first; offset < m.end; offset++ {
		m.hidden[offset] = !commit
	}
	m.markers[m.end] = true
	m.end++
}

func (m *topicModel) committed() []Record {
	return slices.DeleteFunc(slices.Clone(m.records), func(r Record) bool { return m.hidden[r.Offset] })
}

func isErased(r Record) bool { return string(r.Key) == erasedKey }

// shapes is a log directory and its model.
type shapes struct {
	t      *testing.T
	tool   *Logtool
	path   string
	topics map[string]*topicModel
	clock  int64 // the last timestamp, and a source of unique numbers
}

func (s *shapes) model(topic string) *topicModel {
	if s.topics[topic] == nil {
		s.topics[topic] = &topicModel{hidden: map[int64]bool{}, markers: map[int64]bool{}}
	}
	return s.topics[topic]
}

func (s *shapes) names() []string { return slices.Sorted(maps.Keys(s.topics)) }

// next adds a record to the model, and returns it. See write for the kinds.
func (s *shapes) next(topic string, kind rune) Record {
	s.clock += 10
	r := Record{Timestamp: s.clock, Key: fmt.Append(nil, s.clock), Value: fmt.Append(nil, topic, s.clock)}
	switch kind {
	case 'x':
		r.Key = []byte(erasedKey)
	case 'n':
		r.Key = nil
	case 'k':
		r.Key = []byte("k")
	case '0':
		r.Key, r.Value = []byte("k"), nil
	case 'L':
		r.Value = bytes.Repeat(r.Value, 20_000/len(r.Value))
	case 'o':
		r.Timestamp -= time.Hour.Milliseconds()
	}
	s.model(topic).add(r)
	return r
}

// write appends a batch for each word of a shape, with a record for each letter:
//
//	.  a unique key     x  erasedKey          n  no key
//	k  the key "k"      0  its tombstone      o  a unique key, and a time that is an hour older
//	L  a unique key and a large value, after some of which a writer preallocates zeros
//
// The prefix "i" gives a batch an idempotent producer, and "t" a transactional one. The words "commit" and "abort" end
// the transaction, and "|" begins a segment.
func (s *shapes) write(l *seglog.Log, topic, shape string) {
	m, began := s.model(topic), int64(-1)
	producers := map[byte]*seglog.Producer{'i': {ID: 1<<48 + s.clock}, 't': {ID: 1<<48 + s.clock + 1, Transactional: true}}
	for _, word := range strings.Fields(shape) {
		var err error
		switch word {
		case "|":
			_, err = l.Roll()
		case "commit", "abort":
			_, err = l.EndTransaction(*producers['t'], map[string]seglog.TransactionResult{"commit": seglog.Commit, "abort": seglog.Abort}[word], nil)
			m.endTransaction(began, word == "commit")
			began = -1
		default:
			if word[0] == 't' && began < 0 {
				began = m.end
			}
			var batch []seglog.Record
			for _, kind := range strings.TrimLeft(word, "it") {
				batch = append(batch, forSeglog(s.next(topic, kind)))
			}
			p := producers[word[0]]
			if _, err = l.Append(batch, &seglog.AppendOptions{Producer: p}); p != nil {
				p.Sequence += int32(len(batch))
			}
		}
		require.NoError(s.t, err, "%s: %s", topic, word)
	}
}

func forSeglog(r Record) seglog.Record {
	return seglog.Record{Timestamp: r.Timestamp, Key: r.Key, Value: r.Value}
}

func (s *shapes) create(dir *seglog.Dir, topic, shape string) *seglog.Log {
	l, err := dir.EnsurePartition(topic, 0)
	require.NoError(s.t, err)
	s.write(l, topic, shape)
	return l
}

// run runs logtool in the directory, and returns all that it has printed.
func (s *shapes) run(status int, args ...string) string {
	s.t.Helper()
	res := s.tool.Run(s.path, args...)
	require.Equal(s.t, status, res.Exit, "%v\n%s%s", args, res.Stdout, res.Stderr)
	return res.Stdout + res.Stderr
}

// kill leaves the files of a partition as they are before the call of closeWriter. The directory itself stays, because the
// durable end counts for less in a copy.
func kill(t *testing.T, partition string, closeWriter func() error) {
	saved := filepath.Join(t.TempDir(), "saved")
	require.NoError(t, os.CopyFS(saved, os.DirFS(partition)))
	require.NoError(t, closeWriter())
	entries, err := os.ReadDir(partition)
	require.NoError(t, err)
	for _, e := range entries {
		require.NoError(t, os.Remove(filepath.Join(partition, e.Name())))
	}
	require.NoError(t, os.CopyFS(partition, os.DirFS(saved)))
}

// writeAsAProgram returns the commit of the group "readers" in the topic "settings".
func (s *shapes) writeAsAProgram() offsetslog.Commit {
	t := s.t
	node, err := embedded.Open(s.path, func(o *embedded.Options) {
		o.Dir.ManualMaintenance, o.Groups.Partitions, o.Transactions.Partitions = true, 5, 3
	})
	require.NoError(t, err)
	dir := node.Dir()
	for _, topic := range []string{"killed", "diverged-killed", "diverged-closed", "open"} {
		s.create(dir, topic, ". t. abort | t. commit .")
	}
	for _, topic := range []string{"lost-first", "lost-middle", "lost-last", "lost-all", "trimmed", "trimmed-all"} {
		s.create(dir, topic, ". .. | i. i.. | . ..")
	}
	s.create(dir, "lost-marker", ". t.. | abort . | t. commit .")
	s.writeErased(dir)
	s.writeCompacted(dir)

	require.NoError(t, s.create(dir, "truncated", ". t. abort | ... t. abort | .").TruncateTo(5))
	m := s.model("truncated")
	m.removeRange(5, m.end)
	m.end, m.hidden[6] = 5, false

	require.NoError(t, dir.UpdateTopicSettings("settings", map[string]string{
		"cleanup.policy":   "compact",
		"seglog.key.index": "true", "seglog.max.bytes": "100000000", "seglog.sync": "never", "seglog.ahead.bytes": "65536",
		"seglog.pack": "true", "seglog.pack.compression.type": "zstd", "seglog.retention.groups": "readers", "seglog.linger.ms": "1",
	}))
	_, err = s.create(dir, "settings", ". . . o . | . .").Pack(t.Context(), nil)
	require.NoError(t, err)
	commit := s.commitInATransaction(node, "settings")
	require.NoError(t, node.Close())
	return commit
}

func (s *shapes) writeErased(dir *seglog.Dir) {
	var partitions []seglog.PartitionInfo
	for topic, shape := range map[string]string{
		"erased-start":      "x xx | x . .",
		"erased-middle":     ". x | x xx | .x. x. .x | .",
		"erased-end":        ". .x | x xx",
		"erased-continued":  "x xx",
		"erased-all":        "x | xx",
		"erased-idempotent": "ix i. ix | i.x ix ix",
		"erased-committed":  "tx t. tx commit | . tx txx | commit",
		"erased-aborted":    "tx t. abort . | tx | tx abort t. commit tx abort",
	} {
		s.create(dir, topic, shape)
		s.model(topic).remove(isErased)
		partitions = append(partitions, seglog.PartitionInfo{Topic: topic})
	}
	_, err := dir.Erase(s.t.Context(), partitions, &seglog.EraseOptions{Keys: [][]byte{[]byte(erasedKey)}})
	require.NoError(s.t, err)
	s.create(dir, "erased-continued", ". .")
	require.NoError(s.t, dir.UpdateTopicSettings("erased-continued", map[string]string{"retention.ms": "604800000"}))
}

func (s *shapes) writeCompacted(dir *seglog.Dir) {
	compact := func(topic, shape string, hold bool) *seglog.Log {
		l := s.create(dir, topic, shape)
		require.NoError(s.t, dir.UpdateTopicSettings(topic, map[string]string{
			"cleanup.policy": "compact", "delete.retention.ms": "0", "min.cleanable.dirty.ratio": "0",
		}))
		if hold {
			_, err := l.Hold("reader", 0, 0)
			require.NoError(s.t, err)
		}
		for range 2 { // the second round would remove a tombstone
			_, err := l.Compact(s.t.Context(), nil)
			require.NoError(s.t, err)
		}
		return l
	}
	s.write(compact("keyless", "n k | k n | k . |", false), "keyless", ". | .")
	s.model("keyless").remove(func(r Record) bool { return string(r.Key) == "k" && r.Offset < 4 })
	s.write(compact("held", ". k | 0 . |", true), "held", ". | .")
	s.model("held").removeRange(1, 2)

	require.NoError(s.t, compact("truncated-gap", ". k k | k . |", false).TruncateTo(2))
	s.model("truncated-gap").removeRange(1, 5)
	s.model("truncated-gap").end = 2
}

func (s *shapes) commitInATransaction(node *embedded.Node, topic string) offsetslog.Commit {
	t, ctx := s.t, s.t.Context()
	c, err := node.NewConsumer("readers", func(o *consumer.Options) { o.ManualCommit, o.MaxPollRecords = true, 3 })
	require.NoError(t, err)
	require.NoError(t, c.Subscribe(topic))
	_, err = c.Poll(ctx)
	require.NoError(t, err)
	offsets, err := c.Offsets()
	require.NoError(t, err)
	producer, err := node.Transactions().Init(ctx, "program", time.Minute)
	require.NoError(t, err)
	tx, err := producer.Begin(ctx)
	require.NoError(t, err)
	member, _ := c.Member()
	require.NoError(t, tx.SendOffsets(ctx, "readers", &member, offsets...))
	require.NoError(t, tx.Commit(ctx))
	return offsets[0]
}

// loseAndTrim removes files and repairs the logs, and trims others.
func (s *shapes) loseAndTrim() {
	for topic, lost := range map[string][2]int64{"lost-first": {0, 3}, "lost-middle": {3, 6}, "lost-last": {6, 9}, "lost-marker": {3, 5}} {
		require.NoError(s.t, os.Remove(filepath.Join(s.path, topic+"-0", layout.LogName(lost[0]))))
		s.run(0, "repair", topic+"-0", "--yes")
		s.model(topic).removeRange(lost[0], lost[1])
	}
	s.model("lost-first").start = 3
	require.NoError(s.t, os.RemoveAll(filepath.Join(s.path, "lost-all-0")))
	s.run(0, "repair", "lost-all-0", "--yes")
	s.run(0, "trim", "trimmed-0", "--before", "5", "--yes")
	s.run(0, "trim", "trimmed-all-0", "--before", "9", "--yes")
	for topic, start := range map[string]int64{"lost-all": 9, "trimmed": 5, "trimmed-all": 9} {
		s.model(topic).removeRange(0, start)
		s.model(topic).start = start
	}
}

// addErasedWithGaps adds the logs that release 0.9.0 has erased.
func (s *shapes) addErasedWithGaps() {
	old := testkit.ErasedWithGaps(s.t, time.Unix(-1, 0))
	for topic, keys := range testkit.ErasedKeys {
		m := s.model("gaps-" + topic)
		m.records, m.end = readBatches(s.t, filepath.Join(old, topic+"-0"), 0), int64(len(keys))
		require.Len(s.t, m.records, len(strings.ReplaceAll(keys, "x", "")))
		require.NoError(s.t, os.Rename(filepath.Join(old, topic+"-0"), filepath.Join(s.path, "gaps-"+topic+"-0")))
	}
}

// addCopies copies an erased log through the server, and a range by time from its directory.
func (s *shapes) addCopies() {
	source, since := s.t.TempDir(), s.clock
	dir, err := seglog.OpenDir(source, seglog.AppDirOptions())
	require.NoError(s.t, err)
	l := s.create(dir, "copied", "x . ix | x | x . tx commit x | . x ix")
	_, err = l.Erase(s.t.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte(erasedKey)}})
	require.NoError(s.t, err)
	s.model("copied").remove(isErased)
	s.create(dir, "copied-range", ". o o | .o. o | o o .")
	s.model("copied-range").remove(func(r Record) bool { return r.Timestamp < since })
	require.NoError(s.t, dir.Close())

	s.run(0, "copy", source, ".", "--topic", "copied-range", "--from", fmt.Sprint("@", since))
	server := StartServer(s.t, source)
	s.run(0, "copy", "kafka://"+server.Addr, ".", "--topic", "copied")
	server.Stop()
}

// addKilledFiles adds a partition whose two segments were each written by a segment.File that was killed. The program
// has not called ResumeFile.
func (s *shapes) addKilledFiles() {
	partition := filepath.Join(s.path, "files-0")
	require.NoError(s.t, os.Mkdir(partition, 0o700))
	for range 2 {
		f, err := segment.CreateFile(partition, s.model("files").end, nil)
		require.NoError(s.t, err)
		for range 20 {
			_, err := f.Append(forSeglog(s.next("files", 'L')))
			require.NoError(s.t, err)
		}
		require.NoError(s.t, f.Sync())
		kill(s.t, partition, f.Close)
		requireZeros(s.t, partition)
	}
}

// requireZeros checks that the last segment of a partition ends in preallocated space.
func requireZeros(t *testing.T, partition string) {
	names, err := filepath.Glob(filepath.Join(partition, "*.log"))
	require.NoError(t, err)
	data, err := os.ReadFile(names[len(names)-1])
	require.NoError(t, err)
	require.True(t, bytes.HasSuffix(data, make([]byte, 100)), "%s has no zeros", partition)
}
