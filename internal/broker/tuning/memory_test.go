package tuning

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestTheMemoryLimitIsTheLowestOfAGroupAndItsAncestors(t *testing.T) {
	const (
		v2      = "30 23 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n"
		v1      = "33 25 0:28 / /cg/cpu rw - cgroup cgroup rw,cpu\n36 25 0:30 / /cg/memory rw - cgroup cgroup rw,memory\n"
		v1Inner = "36 25 0:30 /docker/ab /cg/memory ro - cgroup cgroup rw,memory\n"
		v1None  = "9223372036854771712\n"
	)
	type files = map[string]string
	for name, c := range map[string]struct {
		groups, mounts string
		files          files
		want           int64
	}{
		"another system":     {},
		"nonsense":           {"x\n::\n", " - \n1 2 3 - cgroup2", nil, 0},
		"v2, a container":    {"0::/\n", v2, files{"sys/fs/cgroup/memory.max": "128\n"}, 128},
		"v2, no limit":       {"0::/\n", v2, files{"sys/fs/cgroup/memory.max": "max\n"}, 0},
		"v2, a slice":        {"0::/a/b\n", v2, files{"sys/fs/cgroup/a/b/memory.max": "max\n", "sys/fs/cgroup/a/memory.max": "64\n"}, 64},
		"v2, MemoryHigh":     {"0::/a\n", v2, files{"sys/fs/cgroup/a/memory.max": "90\n", "sys/fs/cgroup/a/memory.high": "80\n"}, 80},
		"v2, outside":        {"0::/../b\n", v2, files{"sys/fs/cgroup/memory.max": "128\n"}, 0},
		"v1, no limit":       {"4:memory:/a\n", v1, files{"cg/memory/a/memory.limit_in_bytes": v1None}, 0},
		"v1 beside v2":       {"4:memory:/a\n1:cpu:/\n0::/\n", v1 + v2, files{"cg/memory/a/memory.limit_in_bytes": "256\n", "cg/memory/memory.limit_in_bytes": v1None}, 256},
		"v1, a container":    {"4:memory:/docker/ab\n", v1Inner, files{"cg/memory/memory.limit_in_bytes": "512\n"}, 512},
		"v1, a similar name": {"4:memory:/docker/abc\n", v1Inner, files{"cg/memory/memory.limit_in_bytes": "512\n"}, 0},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.groups)}, "proc/self/mountinfo": {Data: []byte(c.mounts)}}
		for path, text := range c.files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		require.Equal(t, c.want, MemoryLimit(root), name)
	}
}
