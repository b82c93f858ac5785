package cli

import (
	"errors"
	"html"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/testkit"
)

// followLink returns the address that a following page asks for next.
func (b *browser) followLink(path string) string {
	_, body := b.request(path, nil)
	return html.UnescapeString(regexp.MustCompile(`data-follow="([^"]*)`).FindStringSubmatch(body)[1])
}

func TestFollowingMarksWhereItCannotContinue(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	server := startConsole(t, "serve", data, "--topic", "orders")
	orders := server.broker() + "/orders"
	appendLines(t, orders, "1", "2", "3", "4", "5")
	links := map[*browser]string{}
	for _, b := range []*browser{server, startConsole(t, "console", server.broker()), startConsole(t, "console", data)} {
		links[b] = b.followLink("/topics/orders?follow=on")
	}
	succeeds(t, "topics", "delete", server.broker(), "orders", "--yes")
	succeeds(t, "topics", "create", orders)
	appendLines(t, orders, "a", "b", "c", "d", "e", "f", "g")
	for b, link := range links {
		require.Regexp(t, ` g 1 B .* a 1 B The topic was deleted and created again`, b.get(link))
		links[b] = b.followLink(link)
		require.NotRegexp(t, `created again| 1 B`, b.get(links[b]))
	}

	appendLines(t, orders, "h", "i")
	action, fields := server.formOn("/topics/orders/empty")
	server.request(action, fields)
	require.Contains(t, server.get(links[server]), "Offsets 7 to 8 of partition 0 were deleted before they could be shown")
	require.Contains(t, server.get("/topics/orders?follow=on&after=0:12"), "Partition 0 was truncated. Its offsets continue at 9, and not at 12")
}

// The follower waits in its write of the last line, so it does not see the time without the topic.
func TestCatStopsFollowingALogThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	server, log := startConsole(t, "serve", t.TempDir(), "--topic", "orders"), filepath.Join(t.TempDir(), "orders-0")
	create := func() { require.Zero(t, runWithInput(t, "0\n", "append", log, "--create").status) }
	create()
	cases := map[string]func(){server.broker() + "/orders": func() {
		succeeds(t, "topics", "delete", server.broker(), "orders", "--yes")
		succeeds(t, "topics", "create", server.broker()+"/orders")
	}}
	if runtime.GOOS != "windows" { // it removes no open file
		cases[log] = func() {
			require.NoError(t, os.RemoveAll(log))
			create()
		}
	}
	for path, createAgain := range cases {
		appendLines(t, path, "1", "2", "3", "4", "5")
		f := held(t, path, "--from", "-5")
		createAgain()
		appendLines(t, path, "a", "b", "c", "d", "e", "f", "g")
		for _, want := range []string{"", "2", "3", "4", "5"} {
			require.Equal(t, want, f.next())
		}
		require.False(t, f.lines.Scan(), f.lines.Text())
		require.Equal(t, 4, <-f.status)
		require.Contains(t, f.stderr.String(), "was deleted")
	}
}

func TestCatFollowsAPartitionThatIsAddedLater(t *testing.T) {
	t.Parallel()
	served := t.TempDir()
	server := startConsole(t, "serve", served, "--topic", "orders")
	appendLines(t, server.broker()+"/orders", "old", "first")
	var whole []*follower
	for _, path := range []string{served, filepath.Join(served, "orders"), filepath.Join(served, "orders-*"), server.broker(), server.broker() + "/orders"} {
		whole = append(whole, follow(t, path, "--from", "-1"))
	}
	var single []*follower
	for _, path := range []string{filepath.Join(served, "orders-0"), server.broker() + "/orders-0"} {
		single = append(single, follow(t, path, "--from", "-1"))
	}
	for _, f := range slices.Concat(whole, single) {
		require.Equal(t, "first", f.next())
	}
	succeeds(t, "topics", "alter", server.broker()+"/orders", "--partitions", "2")
	appendLines(t, server.broker()+"/orders-1", "a", "b")
	for _, f := range whole {
		require.Equal(t, []string{"a", "b"}, []string{f.next(), f.next()})
	}
	appendLines(t, server.broker()+"/orders-0", "last")
	for _, f := range slices.Concat(whole, single) {
		require.Equal(t, "last", f.next())
		f.cancel(errors.New("enough"))
		<-f.status
	}
}

// The follower waits in its first write while the log is changed.
func TestCatSaysWhatHasHappenedToTheFollowedLog(t *testing.T) {
	t.Parallel()
	cases := map[string]func(log, other string){}
	if runtime.GOOS != "windows" { // it moves no directory with an open file
		cases["orders-0 was deleted or moved"] = func(log, _ string) { require.NoError(t, os.RemoveAll(log)) }
		cases["truncated"] = func(log, other string) {
			require.NoError(t, os.Rename(log, log+".old"))
			require.NoError(t, os.Rename(other, log))
		}
	}
	for want, change := range cases {
		log, other := filepath.Join(t.TempDir(), "orders-0"), filepath.Join(t.TempDir(), "orders-0")
		require.Zero(t, runWithInput(t, "one\n", "append", log, "--create").status)
		require.NoError(t, os.CopyFS(other, os.DirFS(log)))
		appendLines(t, log, "old2")
		appendLines(t, other, "new2", "new3")
		f := held(t, log)
		change(log, other)
		require.Equal(t, []string{"ne", "old2"}, []string{f.next(), f.next()})
		require.False(t, f.lines.Scan(), f.lines.Text())
		require.NotZero(t, <-f.status)
		require.Contains(t, f.stderr.String(), want)
		require.NotContains(t, f.stderr.String(), "typo")
	}
}

// cat waits in its write of the first record, which is larger than its buffer, while the tombstone of that record expires.
func TestCatSaysThatATombstoneHasExpiredWhileItPrinted(t *testing.T) {
	t.Parallel()
	for status, flags := range map[int][]string{0: {"--follow", "-n", "3"}, 3: nil} {
		opts := seglog.Options{SegmentBytes: 1 << 20, CleanupPolicy: seglog.CleanupCompact}
		log := testkit.OpenLog(t, filepath.Join(t.TempDir(), "users-0"), opts)
		for _, pair := range []string{"ann=" + strings.Repeat("a", 600<<10), "bob=" + strings.Repeat("b", 600<<10), "ann", "cy=1", "cy=2", "cy=3", "cy=4", "cy=5"} {
			put(t, log, nil, pair)
			testkit.Roll(t, log)
		}
		log = testkit.Reopen(t, log, opts) // cat opens the unsynced segments at its start
		printed, stdout := io.Pipe()
		ended := make(chan result, 1)
		go func() {
			defer stdout.Close()
			ended <- runIn(t, app.Env{Stdout: stdout}, append([]string{"cat", log.Dir()}, flags...)...)
		}()
		_, err := printed.Read(make([]byte, 1))
		require.NoError(t, err)
		testkit.Compact(t, log, &seglog.CompactOptions{DeleteRetention: -1})
		rest, err := io.ReadAll(printed)
		require.NoError(t, err)
		require.Equal(t, 3, strings.Count(string(rest), "\n"))
		got := <-ended
		require.Equal(t, 1, strings.Count(got.stderr, "a tombstone has expired before it could be shown"), got.stderr)
		require.Equal(t, status, got.status)
	}
}

// held returns a follower that waits in its write of the first line.
func held(t *testing.T, args ...string) *follower {
	f := follow(t, args...)
	_, err := f.output.Read(make([]byte, 1))
	require.NoError(t, err)
	return f
}

func TestFollowersOfABrokerNoticeARestoreAfterTheLogHasGrownAgain(t *testing.T) {
	t.Parallel()
	data, restored, store := t.TempDir(), filepath.Join(t.TempDir(), "restored"), urlOfStore(t, t.TempDir())
	succeeds(t, "topics", "create", data, "orders")
	appendLines(t, filepath.Join(data, "orders-0"), "1", "2", "3")
	succeeds(t, "backup", data, store)
	s := startServing(t, data)
	addr, orders := s.addr, "kafka://"+s.addr+"/orders"
	appendLines(t, orders, "lost", "lost")
	console := startConsole(t, "console", "kafka://"+addr)
	link := console.followLink("/topics/orders?follow=on")
	beyond, within := held(t, orders), held(t, orders, "--to", "3")

	require.Zero(t, s.stop())
	succeeds(t, "restore", store, restored)
	appendLines(t, filepath.Join(restored, "orders-0"), "a", "b", "c", "d")
	startServing(t, restored, "--listen", addr)

	for _, want := range []string{"", "2", "3"} {
		require.Equal(t, []string{want, want}, []string{beyond.next(), within.next()})
	}
	require.Zero(t, <-within.status)
	require.Equal(t, []string{"lost", "lost"}, []string{beyond.next(), beyond.next()})
	require.False(t, beyond.lines.Scan(), beyond.lines.Text())
	require.Equal(t, 1, <-beyond.status)
	require.Contains(t, beyond.stderr.String(), "truncated to offset 3, below the read position 5")
	require.Eventually(t, func() bool { // the console's connections to the first server have ended
		response, _ := console.request(link, nil)
		return response.StatusCode == http.StatusOK
	}, time.Minute, 10*time.Millisecond)
	require.Regexp(t, ` d 1 B .* a 1 B .*Its offsets continue at 3, and not at 5`, console.get(link))
}

func TestCatSaysWhatItHasMissedOfAnAddedPartition(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "orders")
	appendLines(t, filepath.Join(data, "orders-0"), "first")
	f := held(t, filepath.Join(data, "orders"))
	succeeds(t, "topics", "alter", data, "orders", "--partitions", "3")
	appendLines(t, filepath.Join(data, "orders-1"), "a", "b", "c")
	succeeds(t, "trim", filepath.Join(data, "orders-1"), "--before", "2", "--yes")
	require.NoError(t, os.RemoveAll(filepath.Join(data, "orders-2")))
	require.Equal(t, []string{"irst", "c"}, []string{f.next(), f.next()})
	f.cancel(errors.New("enough"))
	<-f.status
	require.Contains(t, f.stderr.String(), "orders-1: offsets 0 to 1 were deleted before they could be shown")
	require.Contains(t, f.stderr.String(), "lacks partitions of its topics: orders-2")
}
