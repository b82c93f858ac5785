package cli

import (
	"errors"
	"html"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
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
		f := follow(t, path, "--from", "-5")
		var first [1]byte
		_, err := f.output.Read(first[:])
		require.NoError(t, err)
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
		f := follow(t, log)
		_, err := f.output.Read(make([]byte, 1))
		require.NoError(t, err)
		change(log, other)
		require.Equal(t, []string{"ne", "old2"}, []string{f.next(), f.next()})
		require.False(t, f.lines.Scan(), f.lines.Text())
		require.NotZero(t, <-f.status)
		require.Contains(t, f.stderr.String(), want)
		require.NotContains(t, f.stderr.String(), "typo")
	}
}
