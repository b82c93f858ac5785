package handles

import (
	"math/bits"

	"github.com/seglog/seglog/internal/vfs"
)

// LogLimit returns the default limit on open segments for a standalone log. A segment uses up to four
// descriptors, so the limit leaves half of the process's descriptors to the rest of the program.
func LogLimit() int { return logLimit(vfs.FileLimit()) }

func logLimit(descriptors int) int { return min(1024, max(2, descriptors/8)) }

// DirLimit returns the default limit on open segments for a log directory, in which each partition in
// use has an open segment.
func DirLimit() int {
	if !vfs.MapsFiles || bits.UintSize == 32 { // memory or address space runs out before descriptors do
		return LogLimit()
	}
	return dirLimit(vfs.FileLimit(), vfs.MapLimit())
}

func dirLimit(descriptors, mappings int) int {
	const (
		spareDescriptors = 4096   // reserved for connections and for the program's own files
		spareMappings    = 32_768 // reserved for idle segments that stay mapped, and for the program
		most             = 32_768
	)
	// An active segment has three descriptors and up to four mappings.
	return max(logLimit(descriptors), min((descriptors-spareDescriptors)/3, (mappings-spareMappings)/4, most))
}
