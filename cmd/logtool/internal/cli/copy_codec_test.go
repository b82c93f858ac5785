package cli

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The 4 MB would take 60 rounds with the budget of the first.
func TestTheRoundsOfACopyGrowWithEachCodec(t *testing.T) {
	for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
		from, to := twoSides(t)
		got := runWithInput(t, strings.Repeat(strings.Repeat("value ", 166)+"\n", 4000), "append", from.url+"/orders", "--codec", codec)
		require.Zero(t, got.status, got.stderr)
		succeeds(t, "copy", from.path(), to.url)
		require.Less(t, to.Requests(kmsg.Produce), 30, codec)
		from.requireCopied(to.log)
	}
}
