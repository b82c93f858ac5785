package server_test

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/seglog/seglog/record"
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
