package vfs

import (
	"bytes"
	"os"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// MapLimit returns how many mappings the process may have.
var MapLimit = sync.OnceValue(func() int {
	text, _ := os.ReadFile("/proc/sys/vm/max_map_count") // the file may be hidden in a container
	if n, err := strconv.Atoi(string(bytes.TrimSpace(text))); err == nil {
		return n
	}
	return 65530
})

// countMappings returns how many mappings the process has. Without /proc, it knows only those of this package.
func countMappings() (n int) {
	f, err := os.Open("/proc/self/maps")
	if err != nil {
		return int(mapped.count.Load())
	}
	defer f.Close()
	buf := make([]byte, 4<<10)
	for {
		got, err := f.Read(buf)
		n += bytes.Count(buf[:got], []byte{'\n'})
		if err != nil {
			return n
		}
	}
}

// AddressLimit returns the size of the process's address space, or math.MaxInt64 if nothing limits it.
func AddressLimit() int64 {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_AS, &limit) != nil {
		return addressable
	}
	return int64(min(limit.Cur, addressable))
}

// addressUsed returns how much of its address space the process uses. Without /proc, it knows only what this package has mapped.
func addressUsed() int64 {
	text, _ := os.ReadFile("/proc/self/statm")
	first, _, _ := bytes.Cut(text, []byte{' '})
	pages, err := strconv.ParseInt(string(first), 10, 64)
	if err != nil {
		return mapped.bytes.Load()
	}
	return pages * int64(PageSize())
}

// totalMemory returns the size of the machine's memory and swap space.
func totalMemory() int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return addressable
	}
	return (int64(info.Totalram) + int64(info.Totalswap)) * int64(info.Unit)
}
