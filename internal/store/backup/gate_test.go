package backup

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/tier"
)

func offsets(first, next int64) manifest.Range { return manifest.Range{First: first, Next: next} }

// storedLog is the store's point in these tests.
func storedLog() *Log { return &Log{End: 30, Manifest: 7, Change: 5} }

// capturedWith returns a log that is as storedLog, after the steps.
func capturedWith(steps ...func(*FolderCapture)) *FolderCapture {
	c := &FolderCapture{Path: "a-0", Log: storedLog(), Manifest: &manifest.Manifest{ID: 7, Number: 5}}
	for _, step := range steps {
		step(c)
	}
	return c
}

func recorded(kind manifest.Op, number, from, to int64) func(*FolderCapture) {
	return func(c *FolderCapture) {
		m := c.Manifest
		m.Number, m.Changes = max(m.Number, number), append(m.Changes, manifest.Change{Kind: kind, Number: number, From: from, To: to})
		if kind == manifest.Truncated {
			m.Truncations = to
		}
	}
}

func startsAt(offset int64) func(*FolderCapture) {
	return func(c *FolderCapture) { c.Log.Start, c.Manifest.Start = offset, offset }
}

// deletedAfterCapture moves the start of the manifest only.
func deletedAfterCapture(c *FolderCapture) { c.Manifest.Start = 20 }

func offloaded(c *FolderCapture) { c.Manifest.Start, c.Log.LocalStart = 20, 20 }

func endsAt(offset int64) func(*FolderCapture) {
	return func(c *FolderCapture) { c.Log.End = offset }
}

func lacks(first, next int64) func(*FolderCapture) {
	return func(c *FolderCapture) { c.Missing = append(c.Missing, offsets(first, next)) }
}

func olderCopy(c *FolderCapture)    { c.Manifest.Number = 3 }
func newLog(c *FolderCapture)       { c.Manifest.ID, c.Manifest.Number = 8, 1 }
func rebuiltLog(c *FolderCapture)   { c.Manifest.ID, c.Manifest.Rebuilt = 8, true }
func afterDeleted(c *FolderCapture) { c.Replaces = true }

type steps = []func(*FolderCapture)

func TestPermissionToDropAStoredSegment(t *testing.T) {
	const (
		no = iota
		yes
		unlessFetchable // a single backup takes what a repair has left
		notIfFetchable  // says nothing about a single backup
	)
	for name, c := range map[string]struct {
		steps steps
		want  int // for the offsets 10 to 19
	}{
		"nothing is recorded": {nil, no},
		"lost":                {steps{lacks(10, 20)}, no},

		"deleted":                     {steps{startsAt(20)}, yes},
		"deleted but for one offset":  {steps{startsAt(19)}, no},
		"lost, then deleted":          {steps{lacks(10, 20), startsAt(20)}, yes},
		"the first segments are lost": {steps{lacks(0, 20), func(c *FolderCapture) { c.Log.Start = 20 }}, no},
		"offloaded":                   {steps{offloaded}, no},

		"packed, then offloaded":                  {steps{recorded(manifest.Rewritten, 6, 0, 20), offloaded}, no},
		"captured, then deleted":                  {steps{deletedAfterCapture}, no},
		"compacted, captured, then deleted":       {steps{recorded(manifest.Rewritten, 6, 0, 20), deletedAfterCapture}, yes},
		"compacted, lost, captured, then deleted": {steps{recorded(manifest.Rewritten, 6, 0, 30), lacks(12, 14), deletedAfterCapture}, no},

		"compacted":                     {steps{recorded(manifest.Rewritten, 6, 0, 20)}, yes},
		"compacted before the point":    {steps{recorded(manifest.Rewritten, 5, 0, 20)}, no},
		"its neighbors were compacted":  {steps{recorded(manifest.Rewritten, 6, 0, 10), recorded(manifest.Rewritten, 7, 20, 30)}, no},
		"compacted, then lost":          {steps{recorded(manifest.Rewritten, 6, 0, 20), lacks(12, 14)}, no},
		"compacted, another one lost":   {steps{recorded(manifest.Rewritten, 6, 0, 20), lacks(20, 25)}, yes},
		"compacted, then the end lost":  {steps{recorded(manifest.Rewritten, 6, 0, 20), endsAt(15)}, no},
		"repaired without the store":    {steps{recorded(manifest.Lost, 6, 12, 14)}, unlessFetchable},
		"repaired, then compacted":      {steps{recorded(manifest.Lost, 6, 12, 14), recorded(manifest.Rewritten, 7, 0, 20)}, unlessFetchable},
		"repaired, then deleted":        {steps{recorded(manifest.Lost, 6, 12, 14), startsAt(20)}, yes},
		"repaired, then truncated":      {steps{recorded(manifest.Lost, 6, 12, 14), recorded(manifest.Truncated, 7, 12, 1), endsAt(12)}, yes},
		"truncated in it":               {steps{recorded(manifest.Truncated, 6, 15, 1), endsAt(15)}, yes},
		"truncated below it":            {steps{recorded(manifest.Truncated, 6, 5, 1), endsAt(5)}, yes},
		"truncated after it":            {steps{recorded(manifest.Truncated, 6, 20, 1), endsAt(20)}, no},
		"ends below its truncation":     {steps{recorded(manifest.Truncated, 6, 15, 1), endsAt(14)}, no},
		"lost below its truncation":     {steps{recorded(manifest.Truncated, 6, 15, 1), lacks(10, 15)}, no},
		"a broker has had it":           {steps{rebuiltLog, recorded(manifest.Adopted, 6, 10, 0)}, yes},
		"a broker has had the next one": {steps{rebuiltLog, recorded(manifest.Adopted, 6, 20, 0)}, no},

		"an older copy":                     {steps{olderCopy}, no},
		"an older copy, compacted":          {steps{olderCopy, recorded(manifest.Rewritten, 4, 0, 20)}, no},
		"an older copy, resumed, compacted": {steps{recorded(manifest.Resumed, 900, 30, 3), recorded(manifest.Rewritten, 901, 0, 20)}, no},
		"a shorter one, resumed, compacted": {steps{recorded(manifest.Resumed, 900, 25, 5), recorded(manifest.Rewritten, 901, 0, 20)}, no},
		"intact, resumed, compacted":        {steps{recorded(manifest.Resumed, 900, 30, 5), recorded(manifest.Rewritten, 901, 0, 20)}, yes},
		"an older copy, deleted":            {steps{olderCopy, startsAt(20)}, yes},
		"an older, shorter copy, deleted":   {steps{olderCopy, startsAt(20), endsAt(25)}, no},

		"rebuilt":                       {steps{rebuiltLog}, no},
		"rebuilt, compacted":            {steps{rebuiltLog, recorded(manifest.Rewritten, 1, 0, 20)}, yes},
		"rebuilt, with unknown repairs": {steps{rebuiltLog, recorded(manifest.Lost, 1, manifest.Anywhere, 20)}, unlessFetchable},
		"a new log":                     {steps{newLog, endsAt(0)}, notIfFetchable},
		"a new log, compacted":          {steps{newLog, recorded(manifest.Rewritten, 6, 0, 20)}, notIfFetchable},
		"a new log after a deletion":    {steps{newLog, endsAt(0), afterDeleted}, yes},
		"rebuilt after a deletion":      {steps{rebuiltLog, endsAt(0), afterDeleted}, yes},
		"the deletion is shipped":       {steps{afterDeleted}, no},
	} {
		t.Run(name, func(t *testing.T) {
			captured := capturedWith(c.steps...)
			require.Equal(t, c.want == yes, permission(storedLog(), captured, true)(offsets(10, 20)), "fetchable")
			if c.want != notIfFetchable {
				require.Equal(t, c.want != no, permission(storedLog(), captured, false)(offsets(10, 20)), "not fetchable")
			}
		})
	}
}

func TestFirstLoss(t *testing.T) {
	type files = map[int64]string
	offloaded := []*tier.Segment{{BaseOffset: 0, LastOffset: 9, Next: 10, Size: 4}}
	listed := func(c *FolderCapture) {
		c.Remote, c.Log.LocalStart, c.Manifest.Start = tier.NewList(tier.Origin{}, 0, offloaded), 10, 10
	}
	for name, c := range map[string]struct {
		offloaded bool // the store has the first segment only as a tiered one
		files     files
		steps     steps
		want      manifest.Range
	}{
		"the same":              {files: files{0: "aaaa", 10: "bbbb", 20: "cccc"}},
		"grown and rolled":      {files: files{0: "aaaa", 10: "bbbb", 20: "cccccc", 35: "d"}, steps: steps{endsAt(40)}},
		"the first is absent":   {files: files{10: "bbbb", 20: "cccc"}, want: offsets(0, 10)},
		"the second is absent":  {files: files{0: "aaaa", 20: "cccc"}, want: offsets(10, 20)},
		"the last is absent":    {files: files{0: "aaaa", 10: "bbbb"}, steps: steps{endsAt(20)}, want: offsets(20, 30)},
		"emptied":               {files: files{0: "aaaa", 10: "", 20: "cccc"}, want: offsets(10, 20)},
		"a torn tail":           {files: files{0: "aaaa", 10: "bbbb", 20: "ccc"}, steps: steps{endsAt(25)}, want: offsets(20, 30)},
		"other bytes":           {files: files{0: "aaaa", 10: "bbbx", 20: "cccc"}, want: offsets(10, 20)},
		"other bytes, and more": {files: files{0: "aaaa", 10: "bbbb", 20: "cxcccc"}, steps: steps{endsAt(40)}, want: offsets(20, 30)},

		"deleted":                  {files: files{10: "bbbb", 20: "cccc"}, steps: steps{startsAt(10)}},
		"deleted, the next lost":   {files: files{20: "cccc"}, steps: steps{startsAt(10)}, want: offsets(10, 20)},
		"compacted":                {files: files{0: "ab", 20: "cccc"}, steps: steps{recorded(manifest.Rewritten, 6, 0, 20)}},
		"compacted, a torn tail":   {files: files{0: "ab", 20: "cc"}, steps: steps{recorded(manifest.Rewritten, 6, 0, 20), endsAt(25)}, want: offsets(20, 30)},
		"truncated and appended":   {files: files{0: "aaaa", 10: "bbxxx"}, steps: steps{recorded(manifest.Truncated, 6, 15, 1)}},
		"offloaded now":            {files: files{10: "bbbb", 20: "cccc"}, steps: steps{listed}},
		"offloaded, not listed":    {files: files{10: "bbbb", 20: "cccc"}, steps: steps{listed, func(c *FolderCapture) { c.Remote = nil }}, want: offsets(0, 10)},
		"offloaded before":         {offloaded: true, files: files{10: "bbbb", 20: "cccc"}, steps: steps{listed}},
		"offloaded, the list lost": {offloaded: true, files: files{10: "bbbb", 20: "cccc"}, steps: steps{listed, func(c *FolderCapture) { c.Remote = nil }}, want: offsets(0, 10)},
		"offloaded, then deleted":  {offloaded: true, files: files{10: "bbbb", 20: "cccc"}, steps: steps{startsAt(10)}},
	} {
		t.Run(name, func(t *testing.T) {
			stored := &Folder{Log: storedLog(), Files: map[string]File{}}
			for base, b := range map[int64]byte{0: 'a', 10: 'b', 20: 'c'} {
				half := Extent{Size: 2, CRC: crc32c.Sum(bytes.Repeat([]byte{b}, 2))}
				stored.Files[layout.LogName(base)] = File{Size: 4, Extents: []Extent{half, half}}
			}
			if c.offloaded {
				stored.Remote, stored.Log.LocalStart = offloaded, 10
				delete(stored.Files, layout.LogName(0))
			}
			captured := capturedWith(c.steps...)
			var items []*item
			for base, data := range c.files {
				items = append(items, &item{reader: reader{Source: Source{Name: layout.LogName(base), Size: int64(len(data)), Data: []byte(data)}}, folder: captured})
			}
			s := &shipment{Writer: &Writer{state: &State{Claim: Claim{Owner: "owner"}}}}
			lost, err := s.firstLoss(stored, captured, items)
			require.NoError(t, err)
			require.Equal(t, c.want, lost)
		})
	}
}
