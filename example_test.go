package seglog_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

func ExampleLog() {
	ctx := context.Background()
	root, _ := os.MkdirTemp("", "seglog-example-")
	defer os.RemoveAll(root)
	dir := filepath.Join(root, "orders-0")

	err := func() error {
		log, err := seglog.Open(dir, seglog.Options{SegmentBytes: 64 << 20})
		if err != nil {
			return err
		}
		defer log.Close()

		at, err := log.Append([]seglog.Record{
			{Key: []byte("order-774"), Value: []byte("created")},
			{Key: []byte("order-774"), Value: []byte("paid")},
		}, nil)
		if err != nil {
			return err
		}

		rec, err := log.Get(at.LastOffset)
		if err != nil {
			return err
		}
		fmt.Printf("%d %s=%s\n", rec.Offset, rec.Key, rec.Value)

		for rec, err := range log.Records(ctx, at.BaseOffset, nil) {
			if err != nil {
				return err
			}
			fmt.Printf("%d %s=%s\n", rec.Offset, rec.Key, rec.Value)
		}
		return nil
	}()
	if err != nil {
		fmt.Println(err)
	}
	// Output:
	// 1 order-774=paid
	// 0 order-774=created
	// 1 order-774=paid
}

func ExampleLog_Records_follow() {
	root, _ := os.MkdirTemp("", "seglog-example-")
	defer os.RemoveAll(root)
	log, err := seglog.Open(filepath.Join(root, "events-0"), seglog.Options{Sync: seglog.SyncNever})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer log.Close()

	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go func() {
		for _, word := range []string{"a", "b", "c"} {
			log.Append([]seglog.Record{{Value: []byte(word)}}, nil)
		}
	}()
	for rec, err := range log.Records(ctx, seglog.FromStart, &seglog.IterOptions{Follow: true}) {
		if errors.Is(err, context.Canceled) {
			break
		}
		fmt.Printf("%d %s\n", rec.Offset, rec.Value)
		if rec.Offset == 2 {
			stop()
		}
	}
	// Output:
	// 0 a
	// 1 b
	// 2 c
}

func ExampleLog_OffsetForTime() {
	root, _ := os.MkdirTemp("", "seglog-example-")
	defer os.RemoveAll(root)
	log, err := seglog.Open(filepath.Join(root, "readings-0"), seglog.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer log.Close()

	noon := time.Date(2026, 9, 1, 12, 0, 0, 0, time.UTC)
	for i := range 5 {
		at := noon.Add(time.Duration(i) * time.Minute)
		log.Append([]seglog.Record{{Timestamp: at.UnixMilli(), Value: []byte("reading")}}, nil)
	}
	at, found, _ := log.OffsetForTime(noon.Add(90 * time.Second).UnixMilli())
	fmt.Println(found, at.Offset, time.UnixMilli(at.Timestamp).UTC().Format(time.TimeOnly))
	_, found, _ = log.OffsetForTime(noon.Add(time.Hour).UnixMilli())
	fmt.Println(found)
	// Output:
	// true 2 12:02:00
	// false
}

// A log directory has many partitions. Each is a Log, opened when it is asked for.
// fiveReadings returns a log with the values "reading 0" to "reading 4", a minute apart from noon on.
func fiveReadings(dir string, noon time.Time) (*seglog.Log, error) {
	var records []seglog.Record
	for i := range 5 {
		at := noon.Add(time.Duration(i) * time.Minute)
		records = append(records, seglog.Record{Timestamp: at.UnixMilli(), Value: fmt.Append(nil, "reading ", i)})
	}
	readings, err := seglog.Open(dir, seglog.AppOptions())
	if err != nil {
		return nil, err
	}
	_, err = readings.Append(records, nil)
	return readings, err
}

func ExampleLog_RecordForTime() {
	root, _ := os.MkdirTemp("", "seglog-example-")
	defer os.RemoveAll(root)
	noon := time.Date(2026, 9, 1, 12, 0, 0, 0, time.UTC)
	readings, err := fiveReadings(root, noon)
	if err != nil {
		panic(err)
	}
	defer readings.Close()

	rec, found, err := readings.RecordForTime(noon.Add(90 * time.Second).UnixMilli())
	if err != nil {
		panic(err)
	}
	if found { // false if all records are older
		fmt.Printf("%d %s\n", rec.Offset, rec.Value)
	}
	// Output: 2 reading 2
}

func ExampleCursor() {
	root, _ := os.MkdirTemp("", "seglog-example-")
	defer os.RemoveAll(root)
	readings, err := fiveReadings(root, time.Now().Add(-time.Hour))
	if err != nil {
		panic(err)
	}
	defer readings.Close()
	ctx := context.Background()

	c := readings.Cursor(nil)
	defer c.Close()
	for ok := c.Seek(ctx, 2); ok; ok = c.Prev(ctx) {
		fmt.Printf("%d %s\n", c.Record().Offset, c.Record().Value)
	}
	if err := c.Err(); err != nil {
		panic(err)
	}
	// Output:
	// 2 reading 2
	// 1 reading 1
	// 0 reading 0
}

func ExampleDir() {
	path, err := os.MkdirTemp("", "")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(path)
	settings, err := seglog.OptionsFromProperties(seglog.Options{}, map[string]string{"retention.ms": "-1", "segment.bytes": "1048576"})
	if err != nil {
		panic(err)
	}
	dir, err := seglog.OpenDir(path, seglog.DirOptions{Log: settings})
	if err != nil {
		panic(err)
	}
	defer dir.Close()
	for n := range int32(2) {
		log, err := dir.CreatePartition("orders", n, nil)
		if err != nil {
			panic(err)
		}
		if _, err := log.Append([]seglog.Record{{Value: fmt.Append(nil, "first of ", n)}}, nil); err != nil {
			panic(err)
		}
	}
	log, err := dir.Partition("orders", 1)
	if err != nil {
		panic(err)
	}
	record, err := log.Get(0)
	if err != nil {
		panic(err)
	}
	fmt.Println(dir.Topics(), string(record.Value))
	// Output: [orders] first of 1
}

// A writer that does not know whether an append has arrived sends it again.
func ExampleProducer() {
	root, _ := os.MkdirTemp("", "seglog-example-")
	defer os.RemoveAll(root)
	log, err := seglog.Open(filepath.Join(root, "orders-0"), seglog.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer log.Close()

	records := []seglog.Record{{Value: []byte("tea")}, {Value: []byte("coffee")}}
	for range 2 { // the second time, the answer to the first was lost
		at, err := log.Append(records, &seglog.AppendOptions{
			Producer: &seglog.Producer{ID: 7, Epoch: 0, Sequence: 0},
		})
		fmt.Println(at.BaseOffset, at.Duplicate, err)
	}
	// Output:
	// 0 false <nil>
	// 0 true <nil>
}

// Two transactions of one producer: readers of committed records see the second only.
func ExampleLog_EndTransaction() {
	root, _ := os.MkdirTemp("", "seglog-example-")
	defer os.RemoveAll(root)
	log, err := seglog.Open(filepath.Join(root, "payments-0"), seglog.Options{})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer log.Close()

	err = func() error {
		p := seglog.Producer{ID: 7, Transactional: true}
		for _, payment := range []struct {
			text   string
			result seglog.TransactionResult
		}{{"pay twice", seglog.Abort}, {"pay once", seglog.Commit}} {
			records := []seglog.Record{{Value: []byte(payment.text)}}
			if _, err := log.Append(records, &seglog.AppendOptions{Producer: &p}); err != nil {
				return err
			}
			p.Sequence += int32(len(records))
			if _, err := log.EndTransaction(p, payment.result, nil); err != nil {
				return err
			}
		}
		committed := &seglog.IterOptions{Isolation: seglog.ReadCommitted}
		for rec, err := range log.Records(context.Background(), seglog.FromStart, committed) {
			if err != nil {
				return err
			}
			fmt.Printf("%d %s\n", rec.Offset, rec.Value)
		}
		return nil
	}()
	if err != nil {
		fmt.Println(err)
	}
	// Output:
	// 2 pay once
}

// A partition that takes at most 200 MiB: the oldest records go.
func ExampleAppDirOptions_boundedSize() {
	path, _ := os.MkdirTemp("", "seglog-example-")
	defer os.RemoveAll(path)

	const most, segment = 200 << 20, 8 << 20
	opts := seglog.AppDirOptions()
	opts.Log.SegmentBytes = segment
	opts.Log.RetentionBytes = most - 4*segment

	dir, err := seglog.OpenDir(path, opts)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer dir.Close()
	fmt.Println(dir.TopicProperties("events")["retention.bytes"])
	// Output: 176160768
}

// One call compacts a closed log. The records that are left keep their offsets.
func ExampleCompact() {
	dir := tempDir()
	defer os.RemoveAll(dir)
	f, err := segment.CreateFile(dir, 0, nil)
	check(err)
	_, err = f.Append(
		record.Record{Key: []byte("ann"), Value: []byte("Oslo")},
		record.Record{Key: []byte("bob"), Value: []byte("Lima")},
		record.Record{Key: []byte("ann"), Value: []byte("Rome")},
		record.Record{Key: []byte("bob")}, // a tombstone
	)
	check(err)
	check(f.Close())

	// By default a tombstone stays for a day, so that slow readers see it.
	_, err = seglog.Compact(context.Background(), dir, &seglog.CompactOptions{DeleteRetention: -1})
	check(err)

	f, err = segment.OpenFile(f.Path())
	check(err)
	defer f.Close()
	for r, err := range f.Records(0) {
		check(err)
		fmt.Printf("%d %s %s\n", r.Offset, r.Key, r.Value)
	}
	// Output: 2 ann Rome
}

func tempDir() string {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	return dir
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
