package tuning

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// noLimit is the value from which a limit means "none". cgroup v1 shows nearly the largest int64 then.
const noLimit = 1 << 60

// MemoryLimit returns the lowest memory limit of the process's control group and its ancestors, in
// cgroup v1 or v2. It returns 0 if there is none. The argument is the root of the file system.
func MemoryLimit(root fs.FS) int64 {
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // other systems have no such files
	mounts, _ := fs.ReadFile(root, "proc/self/mountinfo")
	lowest := int64(noLimit)
	for line := range strings.Lines(string(groups)) {
		// A line is "4:memory:/path" in v1, and "0::/path" in v2.
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		switch {
		case len(fields) < 3:
		case fields[1] == "":
			lowest = min(lowest, lowestIn(root, directories(string(mounts), "cgroup2", fields[2]), "memory.max", "memory.high"))
		case hasMemory(fields[1]):
			lowest = min(lowest, lowestIn(root, directories(string(mounts), "cgroup", fields[2]), "memory.limit_in_bytes"))
		}
	}
	if lowest == noLimit {
		return 0
	}
	return lowest
}

func hasMemory(controllers string) bool {
	return slices.Contains(strings.Split(controllers, ","), "memory")
}

// directories returns the directories of a control group and of its ancestors, as far as they are mounted.
func directories(mounts, fileSystem, group string) (dirs []string) {
	for line := range strings.Lines(mounts) {
		// A line is "36 35 0:30 ROOT MOUNTPOINT OPTIONS... - TYPE SOURCE OPTIONS"; see proc(5).
		before, after, _ := strings.Cut(line, " - ")
		mount, kind := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(kind) < 3 || kind[0] != fileSystem || fileSystem == "cgroup" && !hasMemory(kind[2]) {
			continue
		}
		// A container often has only its own group mounted.
		inner, inside := strings.CutPrefix(group+"/", strings.TrimSuffix(mount[3], "/")+"/")
		if !inside || strings.HasPrefix(inner, "../") {
			continue
		}
		for inner = path.Clean("/" + inner); inner != "/"; inner = path.Dir(inner) {
			dirs = append(dirs, path.Join(mount[4], inner))
		}
		dirs = append(dirs, mount[4])
	}
	return dirs
}

func lowestIn(root fs.FS, dirs []string, names ...string) int64 {
	lowest := int64(noLimit)
	for _, dir := range dirs {
		for _, name := range names {
			text, _ := fs.ReadFile(root, strings.TrimPrefix(path.Join(dir, name), "/"))
			if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n > 0 { // v2 has "max" for none
				lowest = min(lowest, n)
			}
		}
	}
	return lowest
}
