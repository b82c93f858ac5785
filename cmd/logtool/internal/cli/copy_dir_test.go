package cli

import (
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit/brokerscript"
	"github.com/seglog/seglog/internal/testkit/effort"
	"github.com/seglog/seglog/internal/testkit/pki"
	"github.com/seglog/seglog/server/servertest"
)

func batchesIn(t *testing.T, path string) (all [][]byte) {
	for b, err := range readOnly(t, path).Batches(t.Context(), seglog.FromStart, nil) {
		require.NoError(t, err)
		all = append(all, slices.Clone(b.Bytes()))
	}
	return all
}

func TestCopyToADirectoryKeepsTheBatches(t *testing.T) {
	data, url := serveTransactions(t)
	succeeds(t, "offsets", "set", url, "billing", "orders", "0", "--offset", "100")
	dir := filepath.Join(t.TempDir(), "new")
	succeeds(t, "copy", url, dir, "--to", "20", "--rate", "1MB")
	require.Regexp(t, `orders,0,2[0-2]\n`, succeeds(t, "offsets", "export", dir))
	got := run(t, "copy", url, dir)
	require.Zero(t, got.status, got.stderr)
	require.Contains(t, got.stderr, "orders-0 has an open transaction")
	for _, name := range []string{"orders-0", "orders-1"} {
		require.Equal(t, batchesIn(t, filepath.Join(data, name)), batchesIn(t, filepath.Join(dir, name)))
	}
	succeeds(t, "verify", dir)
	laptop := newSide(t, servertest.WithDir(dir))
	for _, command := range []string{"cat URL/orders", "offsets export URL"} {
		on := func(url string) string {
			return succeeds(t, strings.Fields(strings.Replace(command, "URL", url, 1))...)
		}
		require.Equal(t, on(url), on(laptop.url), command)
	}
	require.Equal(t, "-1", laptop.Dir().TopicSettings("orders")["retention.ms"])
}

func TestCopyToADirectorySelectsByTime(t *testing.T) {
	data, url := serveTransactions(t)
	dir := t.TempDir()
	span := []string{"--from", "@2026-09-01T00:00:37Z", "--to", "@2026-09-01T00:01:12Z"}
	succeeds(t, append([]string{"copy", url + "/orders/0", dir}, span...)...)
	want := succeeds(t, append([]string{"cat", filepath.Join(data, "orders-0"), "-o", "raw"}, span...)...)
	require.NotEmpty(t, want)
	require.Equal(t, want, succeeds(t, "cat", filepath.Join(dir, "orders-0"), "-o", "raw"))
	require.Empty(t, batchesIn(t, filepath.Join(dir, "orders-1")))
	succeeds(t, "verify", dir)
}

func TestCopyToADirectoryNoticesWhatChanged(t *testing.T) {
	from, _ := twoSides(t)
	from.add(0, 3)
	dir := t.TempDir()
	succeeds(t, "copy", from.url, dir)

	laptop := startServing(t, dir)
	require.Zero(t, laptop.stop())
	from.add(3, 5)
	require.Contains(t, succeeds(t, "copy", from.url, dir), "copied 2 records", "serving changes nothing")

	require.Zero(t, runWithInput(t, "mine\n", "append", filepath.Join(dir, "orders-0")).status)
	stops(t, "the source ends at offset 5", from.url, dir)
	from.add(5, 9)
	stops(t, "another record at offset 5", from.url, dir, "--force", "orders")
	from.recreate()
	from.add(0, 20)
	succeeds(t, "topics", "create", from.url+"/audit")
	require.Contains(t, stops(t, "the topic was re-created", from.url, dir).stderr, "not swapped")
	require.NoDirExists(t, filepath.Join(dir, "audit-0"))
	succeeds(t, "topics", "delete", dir, "orders", "--yes")
	follower := startCopy(t, from.url, dir, "--follow")
	from.add(20, 22)
	eventually(t, "it follows", func() bool {
		return strings.HasSuffix(run(t, "cat", filepath.Join(dir, "orders-0"), "-o", "raw").stdout, "2021")
	})
	follower.stop()
	require.Equal(t, batchesIn(t, filepath.Join(from.path(), "orders-0")), batchesIn(t, filepath.Join(dir, "orders-0")))
}

func TestCopyReadsTheFilesOfARunningServer(t *testing.T) {
	data, to := t.TempDir(), newSide(t)
	url := "kafka://" + startServing(t, data).addr
	require.Zero(t, runWithInput(t, "a\nb\nc\n", "append", url+"/orders", "--create").status)
	succeeds(t, "offsets", "set", url, "billing", "orders", "0", "--offset", "2")
	succeeds(t, "copy", data, to.url)
	require.Equal(t, "a b c", to.values())
	require.EqualValues(t, 2, to.offset("billing"))
	require.Equal(t, "604800000", to.Dir().TopicSettings("orders")["retention.ms"])
}

func TestServeForwardsWithALoginAndShowsItsLag(t *testing.T) {
	effort.Slow(t)
	ca := pki.New(t)
	central := serveWithLogins(t, ca, []string{"SASL_SSL", "PLAINTEXT"})
	plain := "kafka://" + central[1].Listen
	t.Setenv("LOGTOOL_PASSWORD", brokerscript.Password)
	edge := startServing(t, t.TempDir(), "--metrics", "127.0.0.1:0", "--forward", "kafka://"+central[0].Listen,
		"--tls-ca", ca.Path, "--user", brokerscript.User, "--forward-topic", "ord*", "--forward-name", "shop-17")
	url, metrics := "kafka://"+edge.addr, ""
	eventually(t, "the metrics are announced", func() bool {
		metrics = regexp.MustCompile(`http://[^/]+`).FindString(edge.text())
		return metrics != ""
	})
	page := func(path string) string {
		resp, err := (&http.Client{Timeout: time.Minute}).Get(metrics + path)
		require.NoError(t, err)
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return string(body)
	}
	for _, topic := range []string{"orders", "private"} {
		require.Zero(t, runWithInput(t, "a\nb\nc\n", "append", url+"/"+topic, "--create").status)
	}
	succeeds(t, "offsets", "set", url, "billing", "orders", "0", "--offset", "2")
	eventually(t, "the group arrives", func() bool { return strings.Contains(run(t, "offsets", "export", plain).stdout, "orders,0,2") })
	require.Equal(t, "abc", succeeds(t, "cat", plain+"/orders", "-o", "raw"))
	require.NotContains(t, succeeds(t, "topics", "list", plain), "private")
	require.Contains(t, page("/metrics"), "seglog_forward_records_total 3\n")
	require.Contains(t, page("/metrics"), `seglog_forward_lag{partition="0",topic="orders"} 0`)

	succeeds(t, "topics", "delete", plain+"/orders", "--yes")
	require.Zero(t, runWithInput(t, "d\ne\n", "append", url+"/orders").status)
	eventually(t, "the server is unhealthy", func() bool { return strings.Contains(page("/healthz"), "it was deleted in the target") })
	require.Contains(t, page("/metrics"), `seglog_forward_lag{partition="0",topic="orders"} 2`)
	require.Contains(t, page("/metrics"), `seglog_unhealthy{cause="forwarding"} 1`)
	require.Zero(t, edge.stop())
}
