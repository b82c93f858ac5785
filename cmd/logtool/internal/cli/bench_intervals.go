package cli

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/bench"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/segment"
)

// intervalsFlag is a list of index intervals, in rising order.
type intervalsFlag []int64

func (f *intervalsFlag) Type() string { return "SIZES" }

func (f *intervalsFlag) String() string {
	var texts []string
	for _, n := range *f {
		texts = append(texts, strconv.FormatInt(n, 10))
	}
	return strings.Join(texts, ",")
}

func (f *intervalsFlag) Set(list string) error {
	for text := range strings.SplitSeq(list, ",") {
		n, err := typed.Size(text)
		if err != nil || n > math.MaxInt32 {
			return fmt.Errorf("%q: want sizes of 1 or more and below 2GiB, such as 256,4KiB,64KiB", text)
		}
		*f = append(*f, n)
	}
	slices.Sort(*f)
	*f = slices.Compact(*f)
	return nil
}

// prepareComparison checks the flags that depend on --index-interval, and sets their defaults.
func (o *benchOptions) prepareComparison(flags *pflag.FlagSet) error {
	if o.intervals == nil {
		if flags.Changed("copy-bytes") {
			return app.UsageErrorf("--copy-bytes needs --index-interval")
		}
		return nil
	}
	if !flags.Changed("batch") { // batches of 100 would be larger than most intervals
		o.batch = 1
	}
	if o.synthetic && !flags.Changed("copy-bytes") {
		o.copyBytes = math.MaxInt64
	}
	return nil
}

// noteRealSizes gives a comparison the sizes that limit its advice.
func (o *benchOptions) noteRealSizes(dir string, log *seglog.Log, p *bench.Page) error {
	if o.intervals == nil {
		return nil
	}
	p.SegmentIndexBytes = logfiles.DefaultIndexBytes
	if !o.synthetic && !o.app.IsLoneSegment(log.Dir()) {
		settings := logdir.TargetAt(o.app, dir).Settings()
		p.SegmentIndexBytes = cmp.Or(settings.SegmentIndexBytes, p.SegmentIndexBytes)
		p.Interval = cmp.Or(int64(settings.IndexIntervalBytes), segment.DefaultIndexIntervalBytes)
	}
	segments, err := log.Segments()
	for _, s := range segments {
		if !s.Offloaded {
			p.LargestSegment = max(p.LargestSegment, s.Size)
		}
	}
	return err
}

// commandsToApply returns the commands that give the log in dir an index interval: for its new segments if a log
// directory stores its settings, and for those that it has.
func (o *benchOptions) commandsToApply(dir string, log *seglog.Log, interval int64) []string {
	alter := func(where, topic string) string {
		return fmt.Sprintf("logtool topics alter %s %s --set index.interval.bytes=%d", typed.ShellWord(where), topic, interval)
	}
	reindex := func(path string) string {
		return fmt.Sprintf("logtool reindex %s --index-interval %d", typed.ShellWord(path), interval)
	}
	if o.synthetic || o.app.IsLoneSegment(log.Dir()) {
		return []string{alter("DIR", "TOPIC"), reindex("DIR/TOPIC")}
	}
	switch t := logdir.TargetAt(o.app, dir); {
	case t.Home == nil || t.Internal():
		return []string{reindex(dir)}
	case t.Home.BelongsToBroker() && !t.Home.Has(layout.ServerStateName):
		return []string{alter("kafka://HOST:PORT", t.Topic), reindex(dir) + "  # while the broker is stopped"}
	default:
		return []string{alter(t.Home.Path, t.Topic), reindex(dir)}
	}
}
