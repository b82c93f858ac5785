package cli

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/profile"
)

// printProfile prints what stat --scan has found beyond the counts. A write error shows
// at the end, since Output keeps it.
func printProfile(out *Output, s *profile.Summary) error {
	if s == nil || len(s.Codecs) == 0 {
		return nil
	}
	section := func(columns ...Column) *Table {
		out.Linef("")
		return out.Table(columns...)
	}
	table := section(Left(""), Left("")).Plain()
	table.Row("keys", fmt.Sprintf("about %s distinct in %s with a key", commas(s.DistinctKeys), plural(s.Keyed, "record", "records")))
	table.Row("tombstones", commas(s.Tombstones))
	if s.OutOfOrder == 0 {
		table.Row("out of order", "no record")
	} else {
		table.Row("out of order", fmt.Sprintf("%s, by up to %s", plural(s.OutOfOrder, "record", "records"), durationText(s.MaxLateMs)))
	}
	table.Flush()

	table = section(Left("CODEC"), Right("BATCHES"), Right("STORED"), Right("UNCOMPRESSED"), Right("SAVED"))
	for _, c := range s.Codecs {
		table.Row(c.Codec, commas(c.Batches), out.Size(c.Stored), out.Size(c.Uncompressed), percent(c.Uncompressed-c.Stored, c.Uncompressed))
	}
	table.Flush()
	printHistogram(section(Right("BATCH BYTES"), Right("BATCHES")), s.BatchBytes)
	printHistogram(section(Right("RECORDS PER BATCH"), Right("BATCHES")), s.BatchRecords)
	printHistogram(section(Right("VALUE BYTES"), Right("RECORDS")), s.ValueBytes)
	if s.Keyed == 0 {
		return out.Flush()
	}
	table = section(Right("SIZE"), Right("RECORDS"), Left("TOPIC"), Left("HEAVIEST KEYS"))
	for _, k := range s.HeaviestKeys {
		atLeast := ">= "
		if k.Exact {
			atLeast = ""
		}
		table.Row(atLeast+out.Size(k.Bytes), atLeast+commas(k.Records), cmp.Or(k.Topic, "-"), k.Key)
	}
	return table.Flush()
}

func printHistogram(table *Table, buckets []profile.Bucket) {
	const width = 40
	most := int64(1)
	for _, b := range buckets {
		most = max(most, b.Count)
	}
	for _, b := range buckets {
		label := commas(b.From)
		if b.To > b.From {
			label += " to " + commas(b.To)
		}
		table.Row(label, commas(b.Count), strings.Repeat("#", int((b.Count*width+most-1)/most)))
	}
	table.Flush()
}

func percent(part, whole int64) string {
	return fmt.Sprintf("%.0f%%", 100*float64(part)/float64(max(whole, 1)))
}

// durationText is a length of time in its two largest units.
func durationText(ms int64) string {
	units := []struct {
		name string
		ms   int64
	}{{"d", 24 * hourMs}, {"h", hourMs}, {"m", 60_000}, {"s", 1000}, {"ms", 1}}
	for len(units) > 1 && ms < units[0].ms {
		units = units[1:]
	}
	text := fmt.Sprint(ms/units[0].ms, units[0].name)
	if rest := ms % units[0].ms; len(units) > 1 && rest >= units[1].ms {
		text += fmt.Sprint(rest/units[1].ms, units[1].name)
	}
	return text
}

const hourMs = 3_600_000
