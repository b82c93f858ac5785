package revisions_test

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/cuts"
	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/engine/revisions"
	"github.com/seglog/seglog/internal/engine/segmentset"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// files describes a log of one segment.
type files struct {
	values    string // one letter for each record, from the offset `start` on
	start     int64
	id, topic int64
	rebuilt   bool
	cuts      []int64 // the offsets of the recorded truncations
	inexact   int64
	nextEpoch int64 // the offset at which leader epoch 1 begins, or 0
}

type log struct {
	files
	set      *segmentset.Set
	manifest manifest.Manifest
}

func open(t *testing.T, f files) *log {
	dir := t.TempDir()
	file, err := segment.CreateFile(dir, f.start, nil)
	require.NoError(t, err)
	for _, value := range f.values {
		_, err := file.Append(record.Record{Timestamp: 1, Value: []byte{byte(value)}})
		require.NoError(t, err)
	}
	require.NoError(t, file.Close())
	s := segment.Open(dir, f.start, segment.Options{FS: vfs.OS, ReadOnly: true})
	t.Cleanup(func() { require.NoError(t, s.Retire()) })
	l := &log{files: f, set: segmentset.New([]*segment.Segment{s})}
	l.manifest = manifest.Manifest{Rebuilt: f.rebuilt, Truncations: int64(len(f.cuts)), Inexact: f.inexact}
	for i, offset := range f.cuts {
		l.manifest.Cuts.Add(cuts.Cut{Number: int64(i + 1), Offset: offset}, 0)
	}
	return l
}

func (l *log) Identity() revisions.Identity {
	origin, created := l.manifest.Origin(l.id)
	return revisions.Identity{Origin: origin, Created: created, Manifest: l.id, Topic: l.topic}
}

func (l *log) Manifest() *manifest.Manifest    { return &l.manifest }
func (l *log) Truncations() int64              { return l.manifest.Truncations }
func (l *log) LocalSegments() *segmentset.Set  { return l.set }
func (l *log) Start() int64                    { return l.start }
func (l *log) End() int64                      { return l.start + int64(len(l.values)) }
func (l *log) EpochAfter(int32) (int64, bool)  { return l.nextEpoch, l.nextEpoch > 0 }
func (l *log) Reflected() checkpoint.State     { return checkpoint.State{} }
func (l *log) Latest() checkpoint.State        { return checkpoint.State{} }
func (l *log) Expired() int64                  { return 0 }
func (l *log) Harmless() int64                 { return 0 }
func (l *log) NextRecord(position int64) int64 { return position }

func (l *log) AbortedAcross(int64) ([]segment.AbortedTxn, bool) { return nil, true }

func (l *log) StableAt(end int64) int64 { return end }

func (l *log) LeaderEpochAt(offset int64) int32 {
	if l.nextEpoch > 0 && offset >= l.nextEpoch {
		return 1
	}
	return 0
}

const unchanged int64 = revisions.Unchanged

func TestWhatHasBeenReplaced(t *testing.T) {
	read := files{values: "abcdef", id: 1, topic: 7}
	for _, tt := range []struct {
		name string
		now  files
		// restarted is the result of ReplacedSince, and refreshed that of FindCut.
		restarted, refreshed int64
		recreated            bool
	}{
		{"nothing", read, unchanged, unchanged, false},
		{"appends", files{values: "abcdefgh", id: 1}, unchanged, unchanged, false},
		{"retention", files{values: "gh", start: 6, id: 1}, unchanged, unchanged, false},
		{"a truncation", files{values: "abcXYZW", id: 1, cuts: []int64{3}}, 3, 3, false},
		{"the lowest of two truncations", files{values: "abXYZWV", id: 1, cuts: []int64{2, 4}}, 2, 2, false},
		{"a truncation, and the same records again", files{values: "abcdef", id: 1, cuts: []int64{3}}, 3, 3, false},
		{"a truncation whose offset is lost, after the last record read", files{values: "abcdefX", id: 1, cuts: []int64{0}, inexact: 1}, unchanged, unchanged, false},
		{"the same before it", files{values: "abcdeXY", id: 1, cuts: []int64{0}, inexact: 1}, 0, 0, false},
		{"an older copy that has grown again", files{values: "abcdXYZ", id: 1}, 0, 0, false},
		{"a broker's truncation, which only an epoch shows", files{values: "abcdXYZ", id: 1, nextEpoch: 4}, 4, unchanged, false},
		{"another log with the same records", files{values: "abcdef", id: 2}, 0, 0, true},
		{"a rebuilt manifest", files{values: "abcdef", id: 2, rebuilt: true}, unchanged, unchanged, false},
		{"a lost manifest", files{values: "abcdef"}, unchanged, unchanged, false},
		{"a rebuilt manifest, and none of the records", files{values: "gh", start: 6, id: 2, rebuilt: true}, 0, 0, false},
		{"the same with the topic id", files{values: "gh", start: 6, id: 2, rebuilt: true, topic: 7}, unchanged, unchanged, false},
		{"another topic id", files{values: "gh", start: 6, topic: 8}, 0, 0, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			old, now := open(t, read), open(t, tt.now)

			was, _ := revisions.Parse(revisions.Of(old, old.End()).String())
			offset, recreated := revisions.ReplacedSince(now, was)
			require.Equal(t, tt.restarted, offset)
			require.Equal(t, tt.recreated, recreated)

			reopened := revisions.Reopened{Log: now, Cut: now.End()}
			if now.nextEpoch > 0 {
				reopened.Cut = now.nextEpoch
			}
			offset, err := revisions.TakeSamples(old).FindCut(old, func() (revisions.Reopened, error) { return reopened, nil })
			require.NoError(t, err)
			require.Equal(t, tt.refreshed, offset)
		})
	}
}

// A writer records a truncation before it changes the files, so a reader can see one without the other.
func TestARefreshDuringATruncation(t *testing.T) {
	truncated := files{values: "abcXYZ", id: 1, cuts: []int64{3}}
	for name, tt := range map[string]struct{ old, first files }{
		"the old log has the record and the old files": {files{values: "abcdef", id: 1, cuts: []int64{3}}, truncated},
		"the first reopen has the old manifest":        {files{values: "abcdef", id: 1}, files{values: "abcXYZ", id: 1}},
	} {
		old, opens := open(t, tt.old), []files{tt.first, truncated}
		offset, err := revisions.TakeSamples(old).FindCut(old, func() (revisions.Reopened, error) {
			l := open(t, opens[0])
			opens = opens[1:]
			return revisions.Reopened{Log: l, Cut: l.End()}, nil
		})
		require.NoError(t, err)
		require.EqualValues(t, 3, offset, name)
	}
}

// These texts are for the position 6 in "abcdef". Programs have stored such texts, so they never change.
var storedTexts = map[string]string{
	"0.7.0":  "1 0 5 4017081418 0",
	"0.9.0":  "1 0 5 4017081418 0 4017081418 5 1",
	"0.10.1": "1 0 5 4017081418 0 4017081418 5 1 6 6 0 0 0",
	"0.11.0": "r1AgAAAAAAAAAADAAAAAqUsf72HQACAAAAADQvWzg",
}

func TestTextsOfAllReleases(t *testing.T) {
	require.Equal(t, storedTexts["0.11.0"], revisions.Of(open(t, files{values: "abcdef", id: 1}), 6).String())
	for release, text := range storedTexts {
		was, err := revisions.Parse(text)
		require.NoError(t, err, release)
		for values, want := range map[string]int64{"abcdefg": unchanged, "abcdeX": 0} {
			offset, _ := revisions.ReplacedSince(open(t, files{values: values, id: 1}), was)
			require.Equal(t, want, offset, "%s in %s", release, values)
		}
	}
}

func TestAChangedTextIsNoRevision(t *testing.T) {
	text := revisions.Of(open(t, files{values: "abcdef", id: math.MaxInt64, topic: 7}), 3).String()
	require.Regexp(t, `^r1[\w-]{20,80}$`, text)
	was, err := revisions.Parse(" " + text + "\r\n")
	require.NoError(t, err)
	require.Equal(t, text, was.String())

	old := storedTexts["0.10.1"]
	changed := []string{" ", `"` + text + `"`, text + "A", text + " " + text, "r2" + text[2:], strings.ToLower(text), `"` + old + `"`, old + " 0", "1", "0 6"}
	for i := range text {
		changed = append(changed, text[:i], text[:i]+string(text[i]^1)+text[i+1:])
	}
	for _, text := range changed {
		_, err := revisions.Parse(text)
		require.ErrorIs(t, err, fault.ErrInvalidRevision, "%q", text)
	}
}
