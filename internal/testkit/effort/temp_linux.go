package effort

import (
	"os"

	"golang.org/x/sys/unix"
)

// tempInMemory points TMPDIR to /dev/shm, unless it is set or /dev/shm has too little space. Tests
// would otherwise spend much of their time in syncs, whose effect only a simulated disk shows.
func tempInMemory() {
	const dir, room = "/dev/shm", 4 << 30
	var stat unix.Statfs_t
	if os.Getenv("TMPDIR") != "" || unix.Access(dir, unix.W_OK) != nil || unix.Statfs(dir, &stat) != nil {
		return
	}
	if stat.Bavail*uint64(stat.Frsize) >= room && stat.Flags&unix.ST_NOEXEC == 0 { // some tests run programs there
		os.Setenv("TMPDIR", dir)
	}
}
