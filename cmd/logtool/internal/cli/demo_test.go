package cli

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
)

func newSample(t *testing.T) string {
	sample := filepath.Join(t.TempDir(), "sample")
	r := run(t, "demo", sample)
	require.Zero(t, r.status, r.stderr)
	return sample
}

func TestAServerServesTheSampleAndItsNamesAreSuggested(t *testing.T) {
	server := startServing(t, newSample(t))
	url := "kafka://" + server.addr
	require.Regexp(t, `\nbilling +orders +0 +4321 +8640 +4319 `, run(t, "offsets", "list", url).stdout)
	require.Contains(t, run(t, "cat", url+"/orders", "--group", "billing", "-n", "1").stdout, `"order":4321,`)

	for _, tt := range []struct {
		args   []string
		status int
		want   string
	}{
		{[]string{"cat", url + "/ordrs"}, app.StatusNotFound, `there is no topic "ordrs"; did you mean "orders"?`},
		{[]string{"offsets", "list", url, "--group", "biling"}, app.StatusNotFound, `no group "biling"; did you mean "billing"?`},
		{[]string{"cat", url + "/orders", "--group", "kitchn", "-n", "1"}, app.StatusOK, `group "kitchn" is new; did you mean "kitchen"?`},
	} {
		r := run(t, tt.args...)
		require.Equal(t, tt.status, r.status, r.stderr)
		require.Contains(t, r.stderr, tt.want)
	}
	require.Zero(t, server.stop(), server.text())
	require.NotRegexp(t, `(?i)warn`, server.text())
}

func TestTheOrdersOfTheSampleOutliveADefaultRetention(t *testing.T) {
	dir, err := seglog.OpenDir(newSample(t), seglog.DirOptions{Log: seglog.Options{RetentionTime: time.Millisecond}, ManualMaintenance: true})
	require.NoError(t, err)
	defer dir.Close()
	orders, err := dir.Partition("orders", 0)
	require.NoError(t, err)
	require.NoError(t, dir.Maintain(t.Context()))
	require.Zero(t, orders.Offsets().Start)
}
