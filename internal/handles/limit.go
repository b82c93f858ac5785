package handles

import (
	"math/bits"

	"github.com/seglog/seglog/internal/vfs"
)

// LogLimit is the default number of open segments for a standalone log. It leaves half of the
// process's descriptors to the program: a segment takes up to four.
func LogLimit() int { return logLimit(vfs.FileLimit()) }

func logLimit(descriptors int) int { return min(1024, max(2, descriptors/8)) }

// DirLimit is the default for a directory, where each partition in use has an open segment.
func DirLimit() int {
	if !vfs.MapsFiles || bits.UintSize == 32 { // memory or addresses run out before descriptors do
		return LogLimit()
	}
	return dirLimit(vfs.FileLimit(), vfs.MapLimit())
}

func dirLimit(descriptors, mappings int) int {
	const (
		spareDescriptors = 4096   // for connections, and the files of the program
		spareMappings    = 32_768 // for idle segments that keep theirs, and for the program
		most             = 32_768
	)
	// An active segment has three descriptors and up to four mappings.
	return max(logLimit(descriptors), min((descriptors-spareDescriptors)/3, (mappings-spareMappings)/4, most))
}
