package bench

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
)

// BenchmarkGetInDir reads a log of a Dir, where each read also looks at the shared limit of
// open files.
func BenchmarkGetInDir(b *testing.B) {
	root := b.TempDir()
	require.NoError(b, os.Rename(filled(b, stored, 100, 100, record.None), filepath.Join(root, "orders-0")))
	d, err := seglog.OpenDir(root, seglog.DirOptions{ManualMaintenance: true})
	require.NoError(b, err)
	defer d.Close()
	l, err := d.Partition("orders", 0)
	require.NoError(b, err)
	random := rand.New(rand.NewPCG(1, 2))
	for b.Loop() {
		if _, err := l.Get(random.Int64N(stored)); err != nil {
			b.Fatal(err)
		}
	}
}
