package dump

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/internal/files/trace"
	"github.com/seglog/seglog/record"
)

// lookupResult is the record that a look-up has returned, and the batch from which it was taken. The
// library returns a record only after it has checked the CRC of that batch. Both fields may be nil.
type lookupResult struct {
	record *record.Record
	batch  *trace.Batch

	aborted, open bool // of the record's transaction
}

func resultOf(steps []trace.Step) lookupResult {
	answer, _ := answerOf(steps)
	r := lookupResult{record: answer.Record}
	if r.record == nil {
		return r
	}
	for _, s := range steps {
		for i, b := range s.Batches {
			if b.Position == answer.Position && b.LastOffset >= answer.Offset {
				r.batch = &s.Batches[i]
			}
		}
	}
	return r
}

// print returns the first error of out, also that of an earlier line.
func (r lookupResult) print(out *app.Output) error {
	if r.batch != nil {
		out.Linef("%-9sthe CRC of the batch [%d, %d) matches its contents", "check", r.batch.BaseOffset, r.batch.LastOffset+1)
	}
	if r.aborted {
		out.Linef("%-9sthe record belongs to an aborted transaction, so readers leave it out", "aborted")
	} else if r.open {
		out.Linef("%-9sthe record belongs to a transaction without a known end, which may be aborted", "open")
	}
	if r.record != nil {
		out.Linef("%-9s%s", "key", partText(r.record.Key))
		out.Linef("%-9s%s", "value", partText(r.record.Value))
		for _, h := range r.record.Headers {
			out.Linef("%-9s%s=%s", "header", partText([]byte(h.Key)), partText(h.Value))
		}
	}
	return out.Flush()
}

func (r lookupResult) add(obj *app.Object) {
	if b := r.batch; b != nil {
		obj.Value("checked_batch", json.RawMessage(app.BareObject(func(o *app.Object) {
			o.Int("base_offset", b.BaseOffset).Int("last_offset", b.LastOffset)
		})))
	}
	if r.record != nil {
		obj.Value("record", json.RawMessage(app.BareObject(func(o *app.Object) {
			o.Record(r.record).Flag("aborted", r.aborted).Flag("open_transaction", r.open)
		})))
	}
}

// maxPartBytes is how much of a key or a value is printed, so that the steps stay on the screen.
const maxPartBytes = 256

// partText formats a key or a value as cat does: as text if it is UTF-8, and in hex if not.
func partText(b []byte) string {
	if b == nil {
		return "<null>"
	}
	isText := utf8.Valid(b)
	n := min(len(b), maxPartBytes)
	for isText && n < len(b) && !utf8.RuneStart(b[n]) {
		n--
	}
	text := string(b[:n])
	if !isText {
		text = hex.EncodeToString(b[:n])
	}
	if n < len(b) {
		text += fmt.Sprintf("... (%s; logtool cat prints all of it)", app.SizeText(int64(len(b))))
	}
	return text
}
