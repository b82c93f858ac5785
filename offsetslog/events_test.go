package offsetslog

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// logText collects the lines that the coordinator's timers write.
type logText struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// take returns what was written since the last call.
func (l *logText) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text.Next(l.text.Len()))
}

func TestRebalancesAndExpelledMembersAreLogged(t *testing.T) {
	var text logText
	opts := optionsWithTopics(sizes{"orders": 2})
	opts.Logger = slog.New(slog.NewTextHandler(&text, nil))
	withFakeClock(t, opts, func(t *testing.T, h *harness) {
		logged := func(lines ...string) {
			t.Helper()
			require.Regexp(t, "^time=.*"+strings.Join(lines, ".*\ntime=.*")+".*\n$", text.take())
		}
		h.stable("classic", "orders")
		logged(`INFO msg="rebalanced a group" group=classic generation=1 members=1 reason="a member joined"`)
		sleep(time.Hour)
		logged(`WARN msg="expelled a member" group=classic member=c-\S+ client=c .*no heartbeat`, `generation=2 members=0 reason="a member was expelled"`)

		first, second := h.groupClient("first", "orders"), h.groupClient("second", "orders")
		first.RebalanceTimeout = time.Second
		first.beat()
		second.beat()
		logged(`group=g generation=\d members=1 reason="a member joined"`, `members=2 reason="a member joined"`)
		require.NoError(t, first.send())
		sleep(2 * time.Second)
		logged(`members=1 reason="a member left`, `member=first .*did not give up its partitions`)
		second.beat()
		text.take()
		sleep(time.Hour)
		logged(`members=0`, `member=second .*no heartbeat`)
	})
}
