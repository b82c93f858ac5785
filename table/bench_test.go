package table_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/table"
)

type account struct {
	Name, Plan string
	Balance    int
}

func accounts(b *testing.B) *seglog.Log {
	l := testkit.OpenLog(b, b.TempDir(), testkit.Compacted)
	for first := 0; first < 300_000; first += 100 {
		var batch []seglog.Record
		for i := first; i < first+100; i++ {
			batch = append(batch, testkit.KV(fmt.Sprintf("account/%06d", i%100_000), fmt.Sprintf(`{"Name":"customer %d","Plan":"team","Balance":%d}`, i, i)))
		}
		_, err := l.Append(batch, nil)
		require.NoError(b, err)
	}
	return l
}

func BenchmarkBuild(b *testing.B) {
	l := accounts(b)
	b.Run("json", func(b *testing.B) {
		build(b, l, func(data []byte) (a account, err error) {
			err = json.Unmarshal(data, &a)
			return a, err
		})
	})
	b.Run("text", func(b *testing.B) { build(b, l, func(data []byte) (string, error) { return string(data), nil }) })
}

func build[V any](b *testing.B, l *seglog.Log, decode func([]byte) (V, error)) {
	b.Run("map", func(b *testing.B) {
		for b.Loop() {
			all := map[string]V{}
			for r, err := range l.Records(b.Context(), seglog.FromStart, nil) {
				if err == nil {
					all[string(r.Key)], err = decode(r.Value)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		}
	})
	b.Run("table", func(b *testing.B) {
		for b.Loop() {
			tab, err := table.Open(b.Context(), l, table.Codec[V]{Decode: decode}, nil)
			require.NoError(b, err)
			require.NoError(b, tab.Close())
		}
	})
}
