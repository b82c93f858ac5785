package interop

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
)

// kill closes d, and leaves its directory as it was before.
func (r *roundTrip) kill(d *seglog.Dir) {
	t, dir := r.t, r.broker.LogDir
	require.NoError(t, os.CopyFS(dir+".cut", os.DirFS(dir)))
	require.NoError(t, d.Close())
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Rename(dir+".cut", dir))
}

// deleteTwo deletes the first two records of a topic.
func (r *roundTrip) deleteTwo(d *seglog.Dir, topic string) {
	l, err := d.Partition(topic, 0)
	require.NoError(r.t, err)
	r.start[topic] += 2
	require.NoError(r.t, l.DeleteBefore(r.start[topic]))
}

// killAfterADeletion leaves the stopped broker's directory without a journal, and with a log start that
// only logtool replay brings into Kafka's checkpoint.
func (r *roundTrip) killAfterADeletion(topic string) {
	t, dir := r.t, r.broker.LogDir
	d, err := seglog.OpenDir(dir, seglog.DirOptions{ManualMaintenance: true})
	require.NoError(t, err)
	r.deleteTwo(d, topic)
	r.kill(d)

	replayed := BuildLogtool(t).Run(dir, "replay", ".")
	require.Zero(t, replayed.Exit, replayed.Stderr)
	require.Contains(t, replayed.Stdout, "there is no journal")
}

// powerCutWithAJournal leaves the stopped broker's directory as a power cut can: only the journal
// has the newest records of a topic. The broker must refuse it until logtool replay has run.
func (r *roundTrip) powerCutWithAJournal(topic string) {
	t, dir := r.t, r.broker.LogDir
	d, err := seglog.OpenDir(dir, seglog.DirOptions{Journal: true, ManualMaintenance: true})
	require.NoError(t, err)
	l, err := d.Partition(topic, 0)
	require.NoError(t, err)
	var synced seglog.SegmentInfo
	for i := range 10 {
		_, err := l.Append([]seglog.Record{{Timestamp: firstTime + r.clock, Value: []byte(r.next(topic, "the journal"))}}, nil)
		require.NoError(t, err)
		if i == 0 {
			segments, err := l.Segments()
			require.NoError(t, err)
			synced = segments[len(segments)-1]
		}
	}
	r.deleteTwo(d, "trimmed")
	r.kill(d)
	require.NoError(t, os.Truncate(filepath.Join(dir, topic+"-0", layout.LogName(synced.BaseOffset)), synced.Size+20))

	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "java", javaArgs(Classpath(t), "512m", "kafka.Kafka", r.broker.properties)...).CombinedOutput()
	require.EqualError(t, err, "exit status 1", "%s", out)
	require.Contains(t, string(out), layout.JournalDirName+"' is not in the form of topic-partition")

	replayed := BuildLogtool(t).Run(dir, "replay", ".")
	require.Zero(t, replayed.Exit, replayed.Stderr)
	require.Contains(t, replayed.Stdout, "restored 9 appends")
}
