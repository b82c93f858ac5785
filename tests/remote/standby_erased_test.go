package remote_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
)

const erasedKey = "customer-4711"

// withRecordsToErase returns a writer that has the key in a sealed segment and in the active one.
func withRecordsToErase(t *testing.T) *member {
	w := firstWriter(t, 1)
	for _, more := range []int{40, 1} {
		_, err := w.log("plain", 0).Append([]seglog.Record{{Key: []byte(erasedKey)}}, nil)
		require.NoError(t, err)
		w.write(w.log("plain", 0), more)
	}
	w.ship()
	return w
}

func (m *member) erase() {
	res, err := m.log("plain", 0).Erase(m.Context(), &seglog.EraseOptions{Keys: [][]byte{[]byte(erasedKey)}})
	require.NoError(m, err)
	require.EqualValues(m, 2, res.Records)
}

func (m *member) awaitWriter() {
	for !m.isWriter() {
		require.NoError(m, m.err)
		advanceClock(poll)
	}
}

func TestATakeoverBringsNoErasedRecordBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withRecordsToErase(t)
		s := w.standby()
		require.NotEmpty(t, testkit.FilesWith(t, s.disk.FS(), "data", erasedKey))
		w.erase()
		want := w.view()
		w.kill()
		s.awaitWriter()
		require.Equal(t, want, s.view())
		require.Empty(t, testkit.FilesWith(t, s.disk.FS(), "data", erasedKey))
	})
}

// Its segments differ from the store's, as they would with records that it had not shipped.
func TestAReplacedWriterSetsNoErasedRecordAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withRecordsToErase(t)
		s := w.standby()
		w.kill()
		s.awaitWriter()
		s.erase()
		w.start()
		advanceClock(time.Second)
		require.NoError(t, w.statusErr())
		require.Empty(t, testkit.FilesWith(t, w.disk.FS(), "data", erasedKey))
	})
}
