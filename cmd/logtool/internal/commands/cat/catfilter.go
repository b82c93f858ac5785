package cat

import (
	"context"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/record"
)

// recordFilter holds the flags that select records by content.
type recordFilter struct {
	keys, hexKeys, headers   []string
	keyPattern, valuePattern string
	schemaFile, message      string

	key, value  *regexp.Regexp
	headerTests []headerTest
	decode      schema.Decoder // nil without a schema
}

type headerTest struct {
	name  string
	value *regexp.Regexp
}

func (f *recordFilter) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.keys, "key", nil, "only records with exactly this `KEY`; may be repeated")
	flags.StringArrayVar(&f.hexKeys, "key-hex", nil, "like --key, with the key in `HEX`")
	flags.StringVar(&f.keyPattern, "key-match", "", "only records whose key matches this `REGEXP`")
	flags.StringVar(&f.valuePattern, "value-match", "", "only records whose value (with --schema, its JSON) matches this `REGEXP`")
	flags.StringArrayVar(&f.headers, "header", nil, "only records with this header: `NAME[=REGEXP]`; may be repeated")
	flags.StringVar(&f.schemaFile, "schema", "", "decode values to JSON with this Avro (.avsc) or Protobuf (.proto, .desc) `FILE`")
	flags.StringVar(&f.message, "message", "", "the `NAME` of the Protobuf message, if the file has several")
}

func (f *recordFilter) prepare(ctx context.Context) (err error) {
	compile := func(flag, pattern string) *regexp.Regexp {
		if pattern == "" {
			return nil
		}
		re, bad := regexp.Compile(pattern)
		if bad != nil {
			err = app.UsageErrorf("--%s: %v", flag, bad)
		}
		return re
	}
	f.key, f.value = compile("key-match", f.keyPattern), compile("value-match", f.valuePattern)
	for _, h := range f.headers {
		name, pattern, _ := strings.Cut(h, "=")
		f.headerTests = append(f.headerTests, headerTest{name, compile("header", pattern)})
	}
	for _, text := range f.hexKeys {
		key, err := hex.DecodeString(strings.TrimPrefix(text, "0x"))
		if err != nil {
			return app.UsageErrorf("--key-hex %s: want pairs of hex digits", text)
		}
		f.keys = append(f.keys, string(key))
	}
	switch {
	case err != nil:
	case f.schemaFile != "":
		f.decode, err = schema.Load(ctx, f.schemaFile, f.message)
	case f.message != "":
		err = app.UsageErrorf("--message needs --schema")
	}
	return err
}

// searches reports whether any content filter is set.
func (f *recordFilter) searches() bool {
	return len(f.keys)+len(f.headerTests) > 0 || f.key != nil || f.value != nil
}

func contains(re *regexp.Regexp, b []byte) bool { return re == nil || b != nil && re.Match(b) }

// wantsKeyAndHeaders applies the key and header filters. The value is matched later, because it may
// need decoding.
func (f *recordFilter) wantsKeyAndHeaders(r *record.Record) bool {
	if len(f.keys) > 0 && !slices.ContainsFunc(f.keys, func(key string) bool { return r.Key != nil && string(r.Key) == key }) {
		return false
	}
	for _, want := range f.headerTests {
		if !slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == want.name && contains(want.value, h.Value) }) {
			return false
		}
	}
	return contains(f.key, r.Key)
}

// outcomes determines whether a batch's transaction was aborted. It reads ahead to the marker, so it is
// correct without a .txnindex and after a hanging transaction.
type outcomes struct {
	log     logdir.Reader
	open    map[int64]int64    // first offsets of open transactions, by producer; nil until needed
	markers map[int64][]marker // the markers in [asked, next), by producer
	count   int                // number of cached markers
	asked   int64
	next    int64
	it      record.Iterator
}

type marker struct {
	offset  int64
	aborted bool
}

const (
	markersAhead = 256 << 10 // minimum read-ahead in bytes, because each read starts with an index lookup
	maxMarkers   = 1 << 18
)

func (o *outcomes) aborted(ctx context.Context, b record.Batch) (bool, error) {
	if !b.IsTransactional() || b.IsControl() {
		return false, nil
	}
	producer, offset := b.ProducerID(), b.BaseOffset()
	if o.open == nil {
		o.open = map[int64]int64{}
		open, _ := o.log.Transactions() // only an optimization: avoids scanning to the end
		for _, t := range open {
			o.open[t.ProducerID] = t.FirstOffset
		}
	}
	if first, open := o.open[producer]; open && offset >= first {
		return false, nil
	}
	if o.markers == nil || offset < o.asked || offset >= o.next {
		o.markers, o.count, o.next = map[int64][]marker{}, 0, b.NextOffset()
	}
	o.asked = offset
	for len(o.markers[producer]) > 0 && o.markers[producer][0].offset < offset {
		o.markers[producer] = o.markers[producer][1:]
	}
	if len(o.markers[producer]) == 0 {
		if o.count > maxMarkers {
			o.markers, o.count, o.next = map[int64][]marker{}, 0, b.NextOffset()
		}
		if err := o.readAhead(ctx, producer); err != nil {
			return false, err
		}
	}
	return len(o.markers[producer]) > 0 && o.markers[producer][0].aborted, nil
}

func (o *outcomes) readAhead(ctx context.Context, producer int64) error {
	read := 0
	for b, err := range o.log.Batches(ctx, o.next, &seglog.IterOptions{SkipDamaged: true}) {
		if app.IsDamage(err) {
			continue // reported when the main scan reaches it
		} else if err != nil {
			return err
		}
		o.next, read = b.NextOffset(), read+b.Size()
		if b.IsControl() && o.it.Reset(b) == nil && o.it.Next() {
			kind, _, _ := record.ParseControl(o.it.Record().Key)
			o.markers[b.ProducerID()] = append(o.markers[b.ProducerID()], marker{b.BaseOffset(), kind == record.Abort})
			o.count++
		}
		if read >= markersAhead && len(o.markers[producer]) > 0 {
			break
		}
	}
	return nil
}
