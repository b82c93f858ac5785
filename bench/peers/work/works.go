package work

import (
	"fmt"
	"slices"
)

// Work is a workload.
type Work struct {
	ID    string
	Title string
	// Log is the log that it is done on, by name: a store has it from the workload that
	// Makes it to the last one that names it. "" is an empty directory of its own.
	Log   string
	Makes bool
	// Kept: no row shows how fast this log is made, and nothing changes it. A peer makes it once in a run.
	Kept bool
	// Params are those of a run at full scale.
	Params
	// Segments: only for stores that have segments.
	Segments bool
	// Stores, if not empty, are the only stores that take part. A large log takes long to make.
	Stores []string
	// Application: the row is among those of keys, pages and truncation.
	Application bool
	// Lookup: the row is in the table of look-ups. Every store makes the log once in a run.
	Lookup bool
	// Large: the log has 600 MB or more. Growth: the workload runs only with -growth.
	Large, Growth bool

	run func(*task) error
}

const (
	smallValue = 128
	largeValue = 1 << 10
	eventValue = 190
	// bytesPerRecord is what a small record takes in a batch of 100.
	bytesPerRecord = 154
	// segmented is the size of segments in logs that are cut in half: there have to be
	// some.
	segmented = 64 << 20
)

// Works are all workloads, in the order in which a store goes through them. Those that wait
// for the disk come first, and those that mostly read last: a disk is slow for seconds after
// much was written, and the faster a store is the more it writes in its time.
func Works() []Work {
	var all works
	all.waits()
	all.appends()
	all.dense()
	all.keyed()
	all.truncations()
	all.histories()
	all.views()
	all.reads()
	all.compressed()
	all.lookups()
	return append(all, growth()...)
}

type works []Work

// add adds a workload with a log of its own, or with one that others read too.
func (all *works) add(log string, p Params, run func(*task) error, id, title string) {
	*all = append(*all, Work{ID: id, Title: title, Log: log, Makes: log != "" && (id == "fill-"+log), Params: p, run: run})
}

// application is add for a workload of keys, pages or truncation.
func (all *works) application(log string, p Params, run func(*task) error, id, title string) {
	all.add(log, p, run, id, title)
	w := &(*all)[len(*all)-1]
	w.Application, w.Kept = true, w.Makes
	w.Stores = []string{"seglog", "pebble", "bbolt"}
	w.Large, w.Growth = p.Records >= 4_000_000, p.Records >= 50_000_000
}

func (all *works) waits() {
	for _, n := range []int{1, 16} {
		all.add("", Params{Batch: 1, Value: smallValue, Goroutines: n, Sync: true}, appends,
			fmt.Sprintf("sync-%d", n), fmt.Sprintf("append 1 and sync, %d at once", n))
	}
	for _, n := range []int{1, 16} {
		all.add("", Params{Goroutines: n}, commits, fmt.Sprintf("commit-%d", n), fmt.Sprintf("commit offsets, %d at once", n))
	}
	for _, n := range []int{16, 256} {
		all.add("", Params{Batch: 1, Value: smallValue, Goroutines: n, Partitions: 64, Sync: true}, partitioned,
			fmt.Sprintf("sync-partitions-%d", n), fmt.Sprintf("append 1 and sync, 64 partitions, %d at once", n))
	}
}

func (all *works) appends() {
	all.add("", Params{Batch: 1, Value: smallValue}, follow, "follow", "follow: append to delivery")
	all.add("", Params{Batch: 1, Value: smallValue}, latency, "latency", "latency of append 1, no sync")
	all.add("", Params{Batch: 1, Value: smallValue, Records: 500_000, Keys: 100_000}, latencyBesideCleaner,
		"latency-cleaner", "latency of append 1 while a cleaner runs")
	for _, size := range []struct {
		suffix, words string
		value         int
	}{{"", "", smallValue}, {"-1k", " of 1 KiB", largeValue}} {
		for _, batch := range []int{1, 100} {
			all.add("", Params{Batch: batch, Value: size.value, Goroutines: 1}, appends,
				fmt.Sprintf("append-%d%s", batch, size.suffix), fmt.Sprintf("append %d%s, no sync", batch, size.words))
		}
	}
	all.add("", Params{Batch: 100, Value: smallValue, TailBytes: 64 << 20}, openKilled, "open-killed", "open after SIGKILL, 64 MiB tail")
}

func (all *works) keyed() {
	for _, k := range []struct {
		name string
		keys int64
	}{{"100k", 100_000}, {"2m", 2_000_000}} {
		p := Params{Batch: 100, Value: smallValue, Records: 2_000_000, Keys: k.keys}
		words := ", 2 M records over " + k.name + " keys"
		all.add("keys-"+k.name, p, fillKeys, "fill-keys-"+k.name, "put"+words)
		all.add("keys-"+k.name, p, compact, "compact-"+k.name, "compact"+words)
	}
}

func (all *works) reads() {
	for _, log := range []struct {
		batch   int
		records int64
	}{{100, 2_000_000}, {1, 500_000}} {
		name := fmt.Sprint(log.batch)
		p := Params{Batch: log.batch, Value: smallValue, Records: log.records, SegmentBytes: segmented}
		words := fmt.Sprintf(", log of batches of %d", log.batch)
		all.add(name, p, fill, "fill-"+name, "make the log"+words)
		(*all)[len(*all)-1].Kept = log.batch == 1
		for _, n := range []int{1, 2} {
			q := p
			q.Goroutines = n
			all.add(name, q, gets, fmt.Sprintf("get-%s-%d", name, n), fmt.Sprintf("get by offset, %d at once%s", n, words))
		}
		all.add(name, p, times, "time-"+name, "look-up by time"+words)
		all.add(name, p, scan, "scan-"+name, "scan"+words)
		all.pages(name, p, words)
		all.cursors(name, p, words)
		if log.batch == 100 {
			all.add(name, p, openClean, "open-clean", "open after a clean close")
			all.add(name, p, drop, "drop", "drop the first half")
		}
	}
}

// compressed adds gets in logs of JSON events.
func (all *works) compressed() {
	for _, codec := range Codecs {
		name, first := "events-"+codec, len(*all)
		p := Params{Batch: 100, Value: eventValue, Records: 2_000_000, SegmentBytes: segmented, Goroutines: 1, Codec: codec}
		all.add(name, p, fill, "fill-"+name, "make the log, JSON events, codec "+codec)
		all.add(name, p, gets, "get-"+name, "get by offset, JSON events, codec "+codec)
		if cached := p; codec != "none" {
			cached.CacheBytes = 1 << 30 // what pebble always has
			all.add(name, cached, gets, "get-cached-"+name, "get by offset, JSON events, codec "+codec+", cache of 1 GiB")
		}
		p.InOrder = true
		all.add(name, p, gets, "get-next-"+name, "get of the next offset, JSON events, codec "+codec)
		(*all)[first].Kept = true
		for i := first; i < len(*all); i++ {
			(*all)[i].Stores = []string{"seglog", "pebble", "kafka"}
		}
	}
}

// Codecs are the values of Params.Codec.
var Codecs = []string{"none", "lz4", "zstd"}

// inEveryRun are the workloads of growth that need no -growth, and largeStores take part in them.
var (
	inEveryRun  = []string{"fill-4gib", "get-4gib", "fill-5000segments", "get-5000segments", "scan-5000segments", "time-5000segments", "open-5000segments"}
	largeStores = []string{"seglog", "kafka", "bbolt", "tidwall/wal"}
)

// growth are the same on logs of other sizes, and with other
// numbers of segments.
func growth() []Work {
	var all []Work
	add := func(name, words string, bytes, segmentBytes int64, segments bool) {
		p := Params{Batch: 100, Value: smallValue, Records: bytes / bytesPerRecord, SegmentBytes: segmentBytes, Exactly: true, Goroutines: 1}
		for _, w := range []Work{
			{ID: "fill-" + name, Title: "make the log, " + words, Makes: true, run: fill},
			{ID: "get-" + name, Title: "get by offset, " + words, run: gets},
			{ID: "scan-" + name, Title: "scan, " + words, run: scan},
			{ID: "time-" + name, Title: "look-up by time, " + words, run: times},
			{ID: "open-" + name, Title: "open after a clean close, " + words, run: openClean},
			{ID: "cold-" + name, Title: "get by offset, cold cache, " + words, run: coldGets},
			{ID: "drop-" + name, Title: "drop the first half, " + words, run: drop},
		} {
			w.Log, w.Params, w.Segments, w.Stores = name, p, segments, largeStores
			w.Large, w.Growth = true, !slices.Contains(inEveryRun, w.ID)
			// The gets themselves would warm a smaller log.
			w.Cold = w.ID == "cold-"+name
			if !w.Cold || bytes >= 16<<30 {
				all = append(all, w)
			}
		}
	}
	for _, gib := range []int64{1, 4, 16} {
		add(fmt.Sprintf("%dgib", gib), fmt.Sprintf("%d GiB", gib), gib<<30, 0, false)
	}
	for _, n := range []int64{10, 100, 5000} {
		add(fmt.Sprintf("%dsegments", n), fmt.Sprintf("1 GiB in %d segments", n), 1<<30, 1<<30/n, true)
	}
	return append(all, Work{ID: "open-killed-900mib", Title: "open after SIGKILL, 900 MiB in one segment", Large: true, Growth: true,
		Params: Params{Batch: 100, Value: smallValue, TailBytes: 900 << 20}, run: openKilled})
}

func workOf(id string) (Work, error) {
	if id == KilledWriter {
		return Work{ID: id, run: killedWriter}, nil
	}
	for _, w := range Works() {
		if w.ID == id {
			return w, nil
		}
	}
	return Work{}, fmt.Errorf("no workload %q", id)
}

// Scaled are the parameters of a run at a part of full scale.
func (p Params) Scaled(scale float64) Params {
	times := func(n, unit int64) int64 {
		if n == 0 {
			return 0
		}
		return max(ring, int64(float64(n)*scale)/unit*unit)
	}
	p.Records, p.Keys = times(p.Records, ring), times(p.Keys, 1)
	p.TailBytes = times(p.TailBytes, 1)
	p.Calls = times(p.Calls, 1)
	if scale < 1 && p.SegmentBytes > 0 {
		p.SegmentBytes = max(64<<10, int64(float64(p.SegmentBytes)*scale))
	}
	return p
}
