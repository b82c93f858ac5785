package edit

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	_ "github.com/seglog/seglog/internal/testkit/effort" // for the seed of rapid
	"github.com/seglog/seglog/record"
)

// Every record a log can hold survives cat -o json and append --input json.
func TestJSONCarriesEveryRecordOver(t *testing.T) {
	text := rapid.OneOf(
		rapid.SliceOfN(rapid.Byte(), 0, 20),
		rapid.Map(rapid.String(), func(s string) []byte { return []byte(s) }),
		rapid.Just([]byte(nil)),
	)
	records := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) record.Record {
		r := record.Record{
			Timestamp: rapid.OneOf(rapid.Just(record.NoTimestamp), rapid.Int64Min(-1<<62)).Draw(t, "timestamp"),
			Key:       text.Draw(t, "key"),
			Value:     text.Draw(t, "value"),
		}
		for range rapid.IntRange(0, 3).Draw(t, "headers") {
			r.Headers = append(r.Headers, record.Header{Key: string(text.Draw(t, "header key")), Value: text.Draw(t, "header value")})
		}
		return r
	}), 1, 20)
	rapid.Check(t, func(t *rapid.T) {
		var line bytes.Buffer
		out := app.New(app.Env{Stdout: &line}).Out
		parser := lineParser{now: time.Now, warn: t.Logf}
		for _, want := range records.Draw(t, "records") {
			line.Reset()
			require.NoError(t, out.Emit(out.Object("record").Record(&want)))
			require.NoError(t, out.Flush())
			got, err := parser.json(bytes.Clone(bytes.TrimSuffix(line.Bytes(), []byte("\n"))))
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	})
}
