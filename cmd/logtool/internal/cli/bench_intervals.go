package cli

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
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
