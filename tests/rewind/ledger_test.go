package rewind_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/embedded"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/share"
)

func TestRewindsDoNotPileUpForACoordinatorThatDoesNotRun(t *testing.T) {
	for name, open := range map[string]func(*world) *seglog.Log{
		"no share groups": func(w *world) *seglog.Log {
			w.must(w.shares.Close())
			return w.log(debit)
		},
		"no coordinators": func(w *world) *seglog.Log {
			w.stop()
			d, err := seglog.OpenDir("data", seglog.DirOptions{FS: w.disk, ManualMaintenance: true})
			w.must(err)
			w.Cleanup(func() { w.must(d.Close()) })
			return testkit.Partition(w.T, d, "debit", 0)
		},
		"no Dir": func(w *world) *seglog.Log {
			w.stop()
			return testkit.OpenLog(w, debitPath, w.logOptions())
		},
	} {
		t.Run(name, func(t *testing.T) {
			onKinds(t, []string{plain, brokers}, func(w *world) {
				w.add("old", 10)
				w.commit("billing", 10)
				w.setShareStart(10)
				l := open(w)
				for i := range 30 {
					testkit.AppendEach(w.T, l, make([]seglog.Record, 2)...)
					end := l.Offsets().End - 1
					if i == 10 {
						end = 5
					}
					w.must(l.TruncateTo(end))
				}
				pending, err := rewound.Ledger{FS: w.disk, Dir: "data"}.Pending()
				w.must(err)
				require.Len(w, pending, map[string]int{plain: 1, brokers: 4}[w.kind])
				w.kill()
				w.start()
				require.EqualValues(w, 5, w.offset("billing"))
				require.EqualValues(w, 5, w.shareStart())
			})
		})
	}
}

func TestAMergedRewindIsNotAppliedAgain(t *testing.T) {
	onKinds(t, []string{plain}, func(w *world) {
		w.setShareStart(0)
		w.must(w.shares.Close())
		for end := range int64(5) {
			w.add("new", 3)
			w.commit("billing", end+1)
			w.must(w.log(debit).TruncateTo(end))
			require.Equal(w, end, w.offset("billing"))
		}
		w.kill()
		w.start()
		require.EqualValues(w, 4, w.offset("billing"))
	})
}

// The time of one truncation must not depend on -benchtime.
func BenchmarkTruncationWithoutTheShareCoordinator(b *testing.B) {
	for _, partitions := range []int32{1, 100} {
		b.Run(fmt.Sprint("partitions=", partitions), func(b *testing.B) {
			node, err := embedded.Open(b.TempDir())
			require.NoError(b, err)
			defer node.Close()
			add := func(topic string, n int32) *seglog.Log {
				l, err := node.Dir().EnsurePartition(topic, n)
				require.NoError(b, err)
				_, err = l.Append([]seglog.Record{{Key: []byte("key")}}, nil)
				require.NoError(b, err)
				return l
			}
			add(share.Topic, 0)
			for n := int32(0); b.Loop(); n++ {
				add("debit", n%partitions)
				l := add("debit", n%partitions)
				require.NoError(b, l.TruncateTo(l.Offsets().End-1))
			}
		})
	}
}
