package effort

import (
	"os"

	"golang.org/x/sys/unix"
)

// tempInMemory points TMPDIR to /dev/shm, unless TMPDIR is already set or /dev/shm has too little
// space. Otherwise tests would spend much of their time in syncs, whose effect they can observe only
// on a simulated disk anyway.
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
