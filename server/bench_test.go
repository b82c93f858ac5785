package server_test

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/server"
)

// BenchmarkProduce is for profiles of the server. Its client only copies bytes.
func BenchmarkProduce(b *testing.B) {
	for _, codec := range []record.Codec{record.None, record.LZ4} {
		for _, n := range []int{1, 150, 5000} {
			b.Run(fmt.Sprintf("%v/%d", codec, n), func(b *testing.B) {
				records := make([]record.Record, n)
				for i := range records {
					records[i] = record.Record{Value: fmt.Appendf(nil, "%100s", rand.Text()), Timestamp: time.Now().UnixMilli()}
				}
				_, c := start(b)
				request, response := frame(produceRequest("t", 0, batchOf(record.BuilderOptions{Codec: codec}, records...)), 0), make([]byte, 100)
				b.SetBytes(int64(100 * n))
				b.ReportAllocs()
				for b.Loop() {
					c.Write(request)
					if _, err := c.Read(response); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// BenchmarkFetch shows the cost of checksums. An operation reads 110 MB, as much as a million records of 100 bytes.
func BenchmarkFetch(b *testing.B) {
	for _, size := range []int{1000, 16_000, 500_000} {
		for _, check := range []bool{false, true} {
			b.Run(fmt.Sprintf("batch=%d/check=%v", size, check), func(b *testing.B) {
				broker, c := start(b, option(func(o *server.Options) { o.NoFetchChecksums = !check }))
				one, log := batch(strings.Repeat("x", size)), logOf(b, broker.Dir())
				batches, perFetch := 110_000_000/len(one), (1<<20)/len(one)
				for range batches {
					_, err := log.AppendBatch(one, nil)
					require.NoError(b, err)
				}
				response := make([]byte, 2<<20)
				b.SetBytes(int64(batches * len(one)))
				for b.Loop() {
					for offset := 0; offset < batches; offset += perFetch {
						req := fetchRequest(int64(offset))
						req.MaxBytes = 1 << 20
						c.send(req)
						var n int32
						require.NoError(b, binary.Read(c, binary.BigEndian, &n))
						_, err := io.ReadFull(c, response[:n])
						require.NoError(b, err)
						require.Greater(b, int(n), len(one))
					}
				}
			})
		}
	}
}
