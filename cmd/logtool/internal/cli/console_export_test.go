package cli

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
)

func (b *browser) export(topic string, query ...string) string {
	b.t.Helper()
	resp, body := b.request("/topics/"+topic+"?"+form(append(query, "export", "on")...).Encode(), nil)
	require.Equal(b.t, http.StatusOK, resp.StatusCode, body)
	require.Equal(b.t, `attachment; filename="`+topic+`.jsonl"`, resp.Header.Get("Content-Disposition"))
	return body
}

func TestAnExportHasTheLinesOfCat(t *testing.T) {
	t.Parallel()
	dir := karapaceDir(t)
	server := serveKarapace(t, dir, "--topic", "mixed:3")
	var lines string
	for _, second := range "3141592653" {
		lines += `{"time":"2026-09-01T00:00:0` + string(second) + `Z","key":"k` + string(second) + `","value_base64":"/wA=","headers":[{"key":"h","value":null}]}` + "\n"
	}
	appends(t, lines+`{"key":"gone","value":null}`, server.broker()+"/mixed", "--input", "json")
	for _, b := range []*browser{server, startConsole(t, "console", dir), startConsole(t, "console", server.broker())} {
		for _, c := range []struct {
			topic        string
			query, flags []string
		}{
			{"mixed", nil, nil},
			{"mixed", []string{"go", "1", "until", "3"}, []string{"--from", "1", "--to", "3"}},
			{"mixed", []string{"go", "@2026-09-01T00:00:03Z", "until", "@2026-09-01T00:00:06Z"}, []string{"--from", "@2026-09-01T00:00:03Z", "--to", "@2026-09-01T00:00:06Z"}},
			{"orders", []string{"search", "Müller"}, []string{"--value-match", "Müller"}},
		} {
			require.Equal(t, succeeds(t, append([]string{"cat", server.broker(), "--topic", c.topic, "-o", "json"}, c.flags...)...), b.export(c.topic, c.query...), c.query)
		}
		require.Empty(t, b.export("orders", "search", "absent"))
		b.page(http.StatusBadRequest, "/topics/orders?export=on&until=x", nil)
	}
	copied := filepath.Join(t.TempDir(), "copy-0")
	appends(t, server.export("mixed"), copied, "--create", "--input", "json")
	const all = `%T %k %v %h\n`
	require.Equal(t, succeeds(t, "cat", server.broker()+"/mixed", "--format", all), succeeds(t, "cat", copied, "--format", all))
}

func TestAnExportHasNoMarkersAndShowsDamage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	b := startToCrawl(t, dir)
	fillForConsole(t, b)
	require.Equal(t, 300, strings.Count(b.export("orders", "committed", "on"), "\n"))
	all := b.export("orders", "markers", "on")
	require.Equal(t, []int{500, 200}, []int{strings.Count(all, "\n"), strings.Count(all, `"aborted":true`)})
	b.stop()

	segment := filepath.Join(dir, "orders-0", "00000000000000000000.log")
	damaged := testkit.ReadFile(t, segment)
	damaged[100] ^= 1
	require.NoError(t, os.WriteFile(segment, damaged, 0o644))
	lines := startConsole(t, "console", dir).export("orders")
	require.Regexp(t, `(?s)^\{"type":"error","error":"orders-0: .*order 4.99`, lines)
	got := runWithInput(t, lines, "append", filepath.Join(t.TempDir(), "copy-0"), "--create", "--input", "json")
	require.Contains(t, got.stderr, "line 1: it reports an error in place of records")
	require.NotZero(t, got.status)
}

// The export is larger than a step and the buffers of a connection, so it waits for the browser.
func TestAnExportIsStreamedAndNeverEndsEarlyInSilence(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	b := startConsole(t, "serve", t.TempDir())
	fill := func(control string) { // each byte takes six in JSON
		appends(t, strings.Repeat(strings.Repeat(control, 100_000)+"\n", 80), b.broker()+"/large", "--create")
	}
	fill("\x01")
	download := func(meanwhile func()) (lines string, err error) {
		resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Get(b.Console + "topics/large?export=on")
		require.NoError(t, err)
		defer resp.Body.Close()
		meanwhile()
		body, err := io.ReadAll(resp.Body)
		return string(body), err
	}
	lines, err := download(func() { appends(t, "later", b.broker()+"/large") })
	require.NoError(t, err)
	require.True(t, lines == succeeds(t, "cat", b.broker(), "--topic", "large", "--to", "80", "-o", "json"))

	lines, err = download(func() {
		succeeds(t, "topics", "delete", b.broker()+"/large", "--yes")
		fill("\x02")
		appends(t, "later", b.broker()+"/large")
	})
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.False(t, strings.Contains(lines, `\u0002`))
	require.Contains(t, lines[strings.LastIndex(lines, `{"type"`):], `"error":"the export has ended early`)
}
