package checkpoint

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/vfs"
)

// GapsName is the name of the file that lists the intentional offset gaps between a log's segments.
// If the file is missing, Verify warns that those offsets may be lost.
const GapsName = "seglog.gaps"

const maxGaps = 10_000

// A Gap is the offsets [From, To).
type Gap struct{ From, To int64 }

func gaps() Format[Gap] {
	return Format[Gap]{
		Entry: "two offsets",
		Parse: func(line string) (g Gap, ok bool) {
			_, err := fmt.Sscanf(line, "%d %d", &g.From, &g.To)
			return g, err == nil
		},
		Append: func(dst []byte, g Gap) []byte { return fmt.Appendf(dst, "%d %d", g.From, g.To) },
	}
}

// ReadGaps returns the gaps of the log in dir, or none if the file is missing or damaged.
func ReadGaps(fsys vfs.FS, dir string) []Gap {
	data, err := ReadFile(fsys, filepath.Join(dir, GapsName), 64*maxGaps)
	if err != nil {
		return nil
	}
	all, _ := gaps().Decode(data)
	return all
}

// AddGap records a gap at the end of the log in dir, and forgets the gaps below the log start offset,
// `start`. It returns nil if the disk is full.
func AddGap(fsys vfs.FS, dir string, start int64, gap Gap) error {
	all := slices.DeleteFunc(ReadGaps(fsys, dir), func(g Gap) bool { return g.To <= start || g.To > gap.From })
	all = append(all[max(0, len(all)+1-maxGaps):], gap)
	if err := vfs.WriteFileAtomic(fsys, filepath.Join(dir, GapsName), gaps().Encode(nil, all)); !vfs.IsNoSpace(err) {
		return err
	}
	return nil
}
