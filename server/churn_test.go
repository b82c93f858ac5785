package server_test

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/server"
	"github.com/seglog/seglog/server/servertest"
)

// openSegments counts this process's descriptors of files below dir. Only Linux tells.
func openSegments(dir string) (n int) {
	if runtime.GOOS != "linux" { // under Wine these would be the files of its server
		return 0
	}
	links, _ := filepath.Glob("/proc/self/fd/*")
	for _, link := range links {
		if file, _ := os.Readlink(link); strings.HasPrefix(file, dir) {
			n++
		}
	}
	return n
}

func TestClientsBesideATopicThatComesAndGoes(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	var log journal
	t.Run("served", func(t *testing.T) {
		b, c := start(t, servertest.WithDir(path), log.option(), option(func(o *server.Options) { o.Sync = seglog.SyncAlways }))
		ctx, stop := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		sent := batch(large[:40_000])
		for range 3 {
			c, req := dial(t, b.Addr()), fetchRequest(0, 0)
			req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = 1, 100_000, 100_000, 0
			clients.Go(func() {
				for ctx.Err() == nil {
					assert.Subset(t, []int16{0, 3, 6}, []int16{c.produce("t", 0, sent).ErrorCode, c.fetch(req).ErrorCode, c.commit(1)})
					assert.Contains(t, []int{0, 2}, len(c.topic("t").Partitions))
				}
			})
		}
		for range effort.Size(5, 15) {
			first := logOf(t, b.Dir())
			eventually(t, func() bool { return first.Offsets().End > 4 })
			is(t, 0, c.deleteTopic("t"))
			b.CreateTopic("t", 2, "segment.bytes=100000")
		}
	})
	require.Empty(t, log.with("level=ERROR"))
	is(t, 0, openSegments(path))
}
