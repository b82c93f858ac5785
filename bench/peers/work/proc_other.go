//go:build !linux

package work

import "os"

// watchMemory does not know the memory of a process here.
func watchMemory() (stop func() (anon, all float64)) {
	return func() (float64, float64) { return 0, 0 }
}

func onDisk(info os.FileInfo) int64 { return info.Size() }

func openCold(string) (*os.File, error) { return nil, lacking("measured on Linux only") }

func usage() map[string]float64 { return nil }
