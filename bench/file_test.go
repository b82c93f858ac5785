package bench

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/segment"
)

// BenchmarkFileAndLog times the calls of a segment.File beside those of a Log.
func BenchmarkFileAndLog(b *testing.B) {
	type calls struct {
		add       func([]seglog.Record) error
		get, time func(int64) (seglog.Record, error)
	}
	must := func(b *testing.B, err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	stores := map[string]func(*testing.B) calls{
		"File": func(b *testing.B) calls {
			f, err := segment.CreateFile(b.TempDir(), 0, nil)
			must(b, err)
			b.Cleanup(func() { f.Close() })
			return calls{func(r []seglog.Record) error { _, err := f.Append(r...); return err }, f.Get, f.GetByTime}
		},
		"Log": func(b *testing.B) calls {
			l := open(b, b.TempDir(), seglog.Options{Sync: seglog.SyncNever})
			return calls{func(r []seglog.Record) error { _, err := l.Append(r, nil); return err }, l.Get, func(t int64) (seglog.Record, error) {
				r, _, err := l.RecordForTime(t)
				return r, err
			}}
		},
	}
	const records = 300_000
	for _, batch := range []int{1, 100} {
		for _, store := range []string{"File", "Log"} {
			b.Run(fmt.Sprintf("records=%d/%s", batch, store), func(b *testing.B) {
				s, set := stores[store](b), messages(batch, 128)
				for first := 0; first < records; first += batch {
					for i := range set {
						set[i].Timestamp = int64(1 + first + i)
					}
					must(b, s.add(set))
				}
				lookUp := func(find func(int64) (seglog.Record, error)) func(*testing.B) {
					return func(b *testing.B) {
						for b.Loop() {
							_, err := find(1 + rand.Int64N(records-1))
							must(b, err)
						}
					}
				}
				b.Run("get", lookUp(s.get))
				b.Run("time", lookUp(s.time))
				b.Run("append", func(b *testing.B) {
					for n := records; b.Loop(); n += batch {
						if n >= 5*records { // a File does not roll
							b.StopTimer()
							s, n = stores[store](b), 0
							b.StartTimer()
						}
						must(b, s.add(set))
					}
				})
			})
		}
	}
}
