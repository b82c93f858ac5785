package cli

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

func TestStatShowsTimesBefore1970(t *testing.T) {
	l := testkit.OpenLog(t, t.TempDir(), seglog.Options{})
	for _, days := range []int64{3, 1, 2} {
		_, err := l.Append([]seglog.Record{{Timestamp: -days * 86_400_000}}, nil)
		require.NoError(t, err)
		testkit.Roll(t, l)
	}
	testkit.CloseLog(t, l)
	for _, flags := range [][]string{nil, {"--scan"}} {
		require.Regexp(t, `1969-12-29.* to 1969-12-31`, run(t, append([]string{"stat", l.Dir()}, flags...)...).stdout)
	}
}
