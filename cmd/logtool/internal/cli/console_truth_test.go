package cli

import (
	"fmt"
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// captured returns the first group of each match in the source of a page.
func (b *browser) captured(path, pattern string) (all []string) {
	b.t.Helper()
	resp, body := b.request(path, nil)
	require.Equal(b.t, http.StatusOK, resp.StatusCode, body)
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(body, -1) {
		all = append(all, html.UnescapeString(m[1]))
	}
	return all
}

// flipBitOf damages the last occurrence of a text in the segments that a pattern names.
func flipBitOf(t *testing.T, pattern, text string) (file string) {
	files, err := filepath.Glob(pattern)
	require.NoError(t, err)
	for _, file := range files {
		data, err := os.ReadFile(file)
		require.NoError(t, err)
		if i := strings.LastIndex(string(data), text); i >= 0 {
			data[i] ^= 1
			require.NoError(t, os.WriteFile(file, data, 0o644))
			return file
		}
	}
	require.FailNow(t, "no segment has "+text)
	return ""
}

func TestTheConsoleTakesAFormOnce(t *testing.T) {
	b := startConsole(t, "serve", t.TempDir(), "--topic", "t")
	send := func(once, value string) string {
		resp, body := b.request("/topics/t/send", form("once", once, "value", value, "value-encoding", "text"))
		assert.Equal(t, http.StatusSeeOther, resp.StatusCode, body)
		return resp.Header.Get("Location")
	}
	newForm := func() string { return b.captured("/topics/t/send", `name="once" value="(\w+)"`)[0] }
	first := newForm()
	var clicks sync.WaitGroup
	for range 8 {
		clicks.Go(func() { assert.Equal(t, "/topics/t/0/0?done=sent", send(first, "a")) })
	}
	clicks.Wait()
	send(first, "a")
	send(first, "b")
	send(newForm(), "a")
	require.Equal(t, "a\nb\na\n", succeeds(t, "cat", b.broker()+"/t"))

	for range 2 {
		require.Contains(t, b.page(http.StatusBadRequest, "/topics/t/send", form("once", first, "value", "typed", "value-encoding", "hex")), "typed")
		resp, _ := b.request("/new-topic", form("once", first, "name", "made"))
		require.Equal(t, http.StatusSeeOther, resp.StatusCode)
	}
}

func TestTheConsolePagesInBothDirections(t *testing.T) {
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "t", "--partitions", "2")
	for p := range 2 {
		var lines strings.Builder
		for i := range 130 {
			fmt.Fprintf(&lines, `{"key":"k%d","value":"v","time":%d}`+"\n", i, 1771063200000+int64(2*i+p))
		}
		appends(t, lines.String(), fmt.Sprint(data, "/t-", p), "--input", "json")
	}
	appends(t, `{"key":"k1","value":null}`+"\n"+`{"key_base64":"/wA=","value":"binary"}`, data+"/t-1", "--input", "json")
	b := startConsole(t, "console", data)
	rows := func(path string) []string { return b.captured(path, `href="/topics/t/(\d+/\d+)"`) }
	// walk follows the links with a name, and returns the last page and the rows of all pages.
	walk := func(path, name string, atTop bool) (last string, all []string) {
		for {
			if atTop {
				all = append(rows(path), all...)
			} else {
				all = append(all, rows(path)...)
			}
			next := b.captured(path, `href="([^"]*)">`+name+`</a>`)
			if next == nil {
				return path, all
			}
			path = next[0]
		}
	}
	for start, links := range map[string][2]string{"/topics/t": {"Older", "Newer"}, "/topics/t?go=start": {"Newer", "Older"}} {
		last, down := walk(start, links[0], false)
		require.Len(t, down, 262)
		_, up := walk(last, links[1], true)
		require.Equal(t, down, up)
	}
	_, older := walk("/topics/t?partition=0&go=77", "Older", true)
	require.Len(t, older, 127)
	require.Equal(t, []string{"0/76", "0/77"}, older[76:78])

	require.Equal(t, []string{"1/130", "1/1", "0/1"}, rows("/topics/t?search=k1&in=exact-key"))
	require.Equal(t, []string{"1/131"}, rows("/topics/t?search=ff00&in=exact-key"))
	require.Contains(t, b.get("/topics/t?search=k&in=exact-key"), "No record matches.")
	require.Contains(t, b.get("/topics/t?search=k1&in=exact-key"), "k1 tombstone")
	require.Contains(t, b.get("/topics/t/1/130"), "Value tombstone")

	last, found := walk(`/topics/t?partition=0&go=start&regexp=on&search=k[1-4]?\d$&in=key`, "Continue the search", false)
	require.Len(t, found, 50)
	require.Contains(t, b.get(last), "No further record matches.")

	follow := b.captured("/topics/t?follow=on", `data-follow="([^"]*)"`)[0]
	appends(t, "late\n", data+"/t-0")
	require.Contains(t, b.with("X-Rows-Only", "1").get(follow), "Records 263")
}

func TestTheConsoleShowsDamageInTheOffsetsOfGroups(t *testing.T) {
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "t")
	succeeds(t, "topics", "create", data, "u")
	appends(t, "a\nb\nc\n", data+"/t-0")
	for _, commit := range [][2]string{{"1", "old"}, {"3", "damaged"}} {
		succeeds(t, "offsets", "set", data, "billing", "t", "0", "--offset", commit[0], "--metadata", commit[1])
	}
	succeeds(t, "offsets", "set", data, "billing", "u", "0", "--offset", "0")
	healthy := startConsole(t, "console", data)
	require.NotRegexp(t, "uncertain|incomplete|cannot be read", healthy.get("/groups")+healthy.get("/topics?internal=on"))
	flipBitOf(t, data+"/__consumer_offsets-*/*.log", "damaged")

	for _, b := range []*browser{healthy, startConsole(t, "serve", data)} {
		require.Regexp(t, "incomplete .*may be outdated.* __consumer_offsets-.*crc mismatch.* uncertain", b.get("/groups"))
		require.Contains(t, b.get("/groups/billing"), "Lag uncertain")
		require.Regexp(t, "__consumer_offsets-.*crc mismatch", b.get("/health"))
	}
}

func TestDamageThatAPageMeetsStaysOnHealthUntilItIsRepaired(t *testing.T) {
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "t")
	appends(t, "first\ndamaged\nlast\n", data+"/t-0", "--batch", "1")
	file := flipBitOf(t, data+"/t-0/*.log", "damaged")
	var b *browser
	for _, path := range []string{"/topics", "/topics/t", "/topics/t/partitions", "/topics/t/0/1", "/topics/t?export=on", "/storage/t/0", "/storage/t/0/0"} {
		b = startConsole(t, "console", data)
		require.NotContains(t, b.get("/health"), "crc mismatch")
		_, page := b.request(path, nil)
		require.Contains(t, page, "crc mismatch", path)
		require.Regexp(t, "t-0 .*crc mismatch.* logtool repair", b.get("/health"), path)
	}
	before, err := os.Stat(file)
	require.NoError(t, err)
	appends(t, "more\n", data+"/t-0")
	after, err := os.Stat(file)
	require.NoError(t, err)
	require.Greater(t, after.Size(), before.Size())
	require.Contains(t, b.get("/health"), "crc mismatch")

	succeeds(t, "repair", data+"/t-0", "--yes")
	require.NotContains(t, b.get("/health")+b.get("/topics"), "crc mismatch")
}

func TestHealthNamesAMissingPartition(t *testing.T) {
	data := twoTopics(t)
	b := startConsole(t, "console", data)
	require.NotContains(t, b.get("/health"), "missing")
	require.NoError(t, os.RemoveAll(filepath.Join(data, "orders-1")))
	require.Regexp(t, "orders-1.*the partition is missing", b.get("/health"))
}

func TestTheConsoleSaysWhatItHasNotFoundOrChecked(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "t")
	appends(t, `{"value":"v","time":"2026-01-01T00:00:00Z"}`, data+"/t-0", "--input", "json")
	b := startConsole(t, "console", data)
	for _, from := range []string{"1", "500", "@2026-02-01T00:00:00Z"} {
		require.Contains(t, b.page(http.StatusNotFound, "/topics/t?export=on&go="+from, nil), "nothing to export")
	}
	require.Contains(t, b.get("/health"), "Nothing has been checked yet")
	require.NotContains(t, b.get("/health?check=on")+b.get("/health"), "Nothing has been checked yet")
}

func TestPagingBackInASearchEndsAtItsFirstMatch(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	succeeds(t, "topics", "create", data, "t", "--partitions", "2")
	for p := range 2 {
		var lines strings.Builder
		for i := range 200 {
			fmt.Fprintf(&lines, `{"value":"%v","time":%d}`+"\n", 60 <= i && i < 130, 1771063200000+int64(2*i+p))
		}
		appends(t, lines.String(), fmt.Sprint(data, "/t-", p), "--input", "json")
	}
	b := startConsole(t, "console", data)
	rows := func(path string) []string { return b.captured(path, `href="/topics/t/(\d+/\d+)"`) }
	for _, first := range []string{"/topics/t?search=true", "/topics/t?search=true&go=start", "/topics/t?search=true&partition=1"} {
		next := b.captured(first, `rel="next" href="([^"]*)"`)
		require.Len(t, next, 2, "above and below the rows")
		back := b.captured(next[0], `rel="prev" href="([^"]*)"`)
		require.Len(t, back, 2)
		require.Equal(t, rows(first), rows(back[0]))
		require.Empty(t, b.captured(back[0], `rel="next" href="([^"]*)"`), first)
	}
}
