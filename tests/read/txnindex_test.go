package read_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/effort"
)

// A transaction index has no checksum of its own.
func TestNoDamageOfATransactionIndexChangesWhatIsCommitted(t *testing.T) {
	for _, state := range []string{"active", "sealed", "packed"} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			healthy := t.TempDir()
			l := testkit.OpenLog(t, healthy, testkit.Quick)
			for range 4 {
				testkit.Plain(t, l, 1)
			}
			producer := &testkit.Producer{T: t, Log: l, ID: 5, Txn: true}
			for _, result := range []seglog.TransactionResult{seglog.Commit, seglog.Abort, seglog.Commit, seglog.Abort} {
				producer.Send(1)
				producer.Send(2)
				producer.End(result)
			}
			if state != "active" {
				testkit.Roll(t, l)
			}
			if state == "packed" {
				_, err := l.Pack(t.Context(), nil)
				require.NoError(t, err)
			}
			want := []int64{0, 1, 2, 3, 4, 5, 6, 12, 13, 14}
			require.NoError(t, l.Close())
			whole := testkit.ReadFile(t, testkit.SegmentFile(healthy, 0, ".txnindex"))
			require.Len(t, whole, 68)

			damaged := [][]byte{whole[:0], whole[:34]}
			for bit := range 8 * len(whole) {
				if at := bit / 8 % 34; at%8 == 1 && bit%8 < 2 || effort.Tries(bit) { // the lowest bits give plausible entries
					flipped := append([]byte{}, whole...)
					flipped[bit/8] ^= 1 << (bit % 8)
					damaged = append(damaged, flipped)
				}
			}
			for i, data := range damaged {
				dir := testkit.CopyDir(t, healthy, filepath.Join(t.TempDir(), "log"))
				require.NoError(t, os.WriteFile(testkit.SegmentFile(dir, 0, ".txnindex"), data, 0o644))
				if i%2 == 0 { // a run that reads nothing must not vouch for the file
					require.NoError(t, testkit.OpenLog(t, dir, testkit.Quick).Close())
				}
				for _, opts := range []seglog.Options{{ReadOnly: true}, testkit.Quick} {
					l := testkit.OpenLog(t, dir, opts)
					require.Equal(t, want, offsetsIn(t, l.Records(t.Context(), 0, nil)), "%x", data)
					require.NoError(t, l.Close())
				}
				require.Equal(t, whole, testkit.ReadFile(t, testkit.SegmentFile(dir, 0, ".txnindex")))
			}
		})
	}
}
