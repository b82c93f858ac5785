package offsetslog

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRebalancesAndExpelledMembersAreLogged(t *testing.T) {
	var text bytes.Buffer
	opts := assigning(sizes{"orders": 2})
	opts.Logger = slog.New(slog.NewTextHandler(&text, nil))
	turned(t, opts, func(t *testing.T, h *house) {
		logged := func(lines ...string) {
			t.Helper()
			require.Regexp(t, "^time=.*"+strings.Join(lines, ".*\ntime=.*")+".*\n$", text.String())
			text.Reset()
		}
		h.stable("classic", "orders")
		logged(`INFO msg="rebalanced a group" group=classic generation=1 members=1 reason="a member joined"`)
		sleep(time.Hour)
		logged(`WARN msg="expelled a member" group=classic member=c-\S+ client=c .*no heartbeat`, `generation=2 members=0 reason="a member was expelled"`)

		first, second := h.beater("first", "orders"), h.beater("second", "orders")
		first.RebalanceTimeout = time.Second
		first.beat()
		second.beat()
		logged(`group=g generation=\d members=1 reason="a member joined"`, `members=2 reason="a member joined"`)
		require.NoError(t, first.send())
		sleep(2 * time.Second)
		logged(`members=1 reason="a member left`, `member=first .*did not give up its partitions`)
		second.beat()
		text.Reset()
		sleep(time.Hour)
		logged(`members=0`, `member=second .*no heartbeat`)
	})
}
