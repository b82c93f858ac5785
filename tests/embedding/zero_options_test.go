package embedding_test

import (
	"context"
	"log/slog"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/logtest"
	"github.com/seglog/seglog/offsetslog"
	"github.com/seglog/seglog/server"
)

// differences returns the names of the exported fields in which two structs differ.
func differences[T any](a, b T) (names []string) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[T]()) {
		of := func(v T) any { return reflect.ValueOf(v).FieldByIndex(f.Index).Interface() }
		if f.IsExported() && !reflect.DeepEqual(of(a), of(b)) {
			names = append(names, f.Name)
		}
	}
	return names
}

func TestThePresetsDifferFromZeroOptionsOnlyInSizesAndDelays(t *testing.T) {
	logger := slog.New(slog.DiscardHandler)
	zero, err := embedded.Open(t.TempDir(), func(o *embedded.Options) { *o = embedded.Options{Dir: seglog.DirOptions{Logger: logger}} })
	require.NoError(t, err)
	preset, err := embedded.Open(t.TempDir(), func(o *embedded.Options) { o.Dir.Logger = logger })
	require.NoError(t, err)

	a, b := zero.Dir().Options(), preset.Dir().Options()
	a.Logger, a.Log.Logger, a.FS, a.Log.FS = b.Logger, b.Log.Logger, b.FS, b.Log.FS // each Node wraps them
	require.Equal(t, []string{"SegmentBytes", "FileDeleteDelay"}, differences(a.Log, b.Log))
	// The journal changes only how long a sync takes.
	require.Equal(t, []string{"Log", "AutoJournal", "InitialTaskDelay"}, differences(a, b))
	require.Equal(t, []string{"InitialRebalanceDelay", "Topics"}, differences(zero.Groups().Options(), preset.Groups().Options())) // Topics are its own
	require.Empty(t, differences(zero.Transactions().Options(), preset.Transactions().Options()))
	require.NoError(t, zero.Close())
	require.NoError(t, preset.Close())
}

func TestAnAgeLimitThatNobodyChoseDeletesNothingFromALog(t *testing.T) {
	kafka, err := seglog.OptionsFromProperties(seglog.Options{}, nil)
	require.NoError(t, err)
	for start, all := range map[int64][]seglog.Options{0: {{}, {RetentionBytes: 1 << 20}}, 1: {kafka}} {
		for _, opts := range all {
			l := testkit.OpenLog(t, t.TempDir(), opts)
			testkit.AppendEach(t, l, testkit.One(1, "old"))
			result, err := l.ApplyRetention(t.Context())
			require.NoError(t, err)
			require.Equal(t, start, result.Start)
		}
	}
}

// The first start writes a record and a commit. A month passes before each later start.
func TestWhatADirectoryKeepsByDefault(t *testing.T) {
	type start func(*seglog.DirOptions, *server.Options)
	zero := func(*seglog.DirOptions, *server.Options) {}
	sized := func(o *seglog.DirOptions, _ *server.Options) { o.Log.RetentionBytes = 1 << 20 }
	longer := func(o *seglog.DirOptions, s *server.Options) {
		o.Log.RetentionTime, s.Groups.Retention = 45*testkit.Day, 45*testkit.Day
	}
	hour := func(o *seglog.DirOptions, _ *server.Options) { o.Log.RetentionTime = time.Hour }
	entry := func(o *seglog.DirOptions, _ *server.Options) {
		o.Log.RetentionTime, o.Topics = time.Hour, map[string]seglog.Options{"t": {KeyIndex: true}}
	}
	kafka := func(o *seglog.DirOptions, s *server.Options) {
		config, err := server.ConfigFromProperties(nil)
		require.NoError(t, err)
		*o, *s = config.Dir, config.Server
	}
	for name, c := range map[string]struct {
		writer         start
		later          []start
		record, commit bool
	}{
		"zero options":                   {zero, []start{zero}, true, true},
		"a size limit":                   {sized, []start{sized}, true, true},
		"an entry of Topics":             {entry, []start{entry}, true, true},
		"an age limit for records":       {hour, []start{hour}, false, true},
		"a server":                       {kafka, []start{kafka}, false, false},
		"a server, then a program":       {kafka, []start{zero}, true, true},
		"a program, then a server":       {zero, []start{kafka, kafka}, true, true},
		"an entry, then a server":        {entry, []start{kafka, kafka}, true, true},
		"a limit, none, and then server": {longer, []start{zero, kafka}, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, of := logtest.NewDisk(logtest.DiskOptions{}), offsetslog.TopicPartition{Topic: "t"}
				run := func(configure start, do func(*seglog.Dir, *offsetslog.Store)) {
					var opts seglog.DirOptions
					var served server.Options
					configure(&opts, &served)
					opts.FS, opts.ManualMaintenance, opts.Log.SegmentIndexBytes = disk.FS(), true, 4096
					served.Groups.Partitions, served.Groups.RetentionCheckInterval = 1, -1
					dir := testkit.OpenDir(t, "data", opts)
					store, err := offsetslog.Open(dir, served.Groups)
					require.NoError(t, err)
					do(dir, store)
					require.NoError(t, store.Close())
					require.NoError(t, dir.Close())
				}
				run(c.writer, func(dir *seglog.Dir, store *offsetslog.Store) {
					testkit.AppendEach(t, testkit.Create(t, dir, "t", 0), testkit.One(time.Now().UnixMilli(), "v"))
					require.NoError(t, store.Commit(t.Context(), offsetslog.CommitRequest{Group: "g", Offsets: []offsetslog.Commit{{TopicPartition: of, Offset: 1}}}))
				})
				for _, next := range c.later {
					time.Sleep(30 * testkit.Day) // on the test's own clock
					run(next, func(dir *seglog.Dir, store *offsetslog.Store) {
						require.NoError(t, dir.Maintain(context.Background()))
						ok(t)(store.Expire(t.Context()))
						require.Equal(t, c.record, testkit.Partition(t, dir, "t", 0).Offsets().Start == 0, "the record")
						require.Equal(t, c.commit, store.Stats().Offsets == 1, "the commit")
					})
				}
			})
		})
	}
}
