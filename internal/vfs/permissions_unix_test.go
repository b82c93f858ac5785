//go:build unix

package vfs

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

const aSegment, aCheckpoint = "00000000000000000000.log", "recovery-point-offset-checkpoint"

// surroundings returns a directory with the given mode and files. It sets the umask, so its caller is not parallel.
func surroundings(t *testing.T, mode fs.FileMode, files map[string]fs.FileMode) string {
	umask := syscall.Umask(0o022)
	t.Cleanup(func() { syscall.Umask(umask) })
	dir := t.TempDir()
	for name, mode := range files {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		require.NoError(t, os.Chmod(filepath.Join(dir, name), mode))
	}
	require.NoError(t, os.Chmod(dir, mode))
	return dir
}

func infoOf(t *testing.T, path ...string) fs.FileInfo {
	info, err := os.Stat(filepath.Join(path...))
	require.NoError(t, err)
	return info
}

func TestANewFileIsNoMoreOpenThanItsSurroundings(t *testing.T) {
	for name, c := range map[string]struct {
		dir          fs.FileMode
		siblings     map[string]fs.FileMode
		file, subdir fs.FileMode
	}{
		"open":                 {0o755, map[string]fs.FileMode{aSegment: 0o644}, 0o644, 0o755},
		"private directory":    {0o700, map[string]fs.FileMode{aSegment: 0o644}, 0o600, 0o700},
		"unlisted directory":   {0o711, nil, 0o600, 0o700},
		"a group's directory":  {0o750, nil, 0o640, 0o750},
		"private segment":      {0o755, map[string]fs.FileMode{aSegment: 0o600}, 0o600, 0o700},
		"read-only segment":    {0o755, map[string]fs.FileMode{aSegment: 0o440}, 0o640, 0o750},
		"private checkpoint":   {0o755, map[string]fs.FileMode{aCheckpoint: 0o600}, 0o600, 0o700},
		"only a lock file":     {0o755, map[string]fs.FileMode{".lock": 0o600}, 0o600, 0o700},
		"the group writes":     {0o770, map[string]fs.FileMode{aSegment: 0o660}, 0o660, 0o770},
		"the replaced file":    {0o755, map[string]fs.FileMode{aSegment: 0o644, "new": 0o600}, 0o600, 0o755},
		"an unrelated secret":  {0o755, map[string]fs.FileMode{aCheckpoint: 0o644, "users.json": 0o600}, 0o644, 0o755},
		"everyone's directory": {0o777 | fs.ModeSticky, map[string]fs.FileMode{aSegment: 0o666}, 0o644, 0o755},
	} {
		t.Run(name, func(t *testing.T) {
			dir := surroundings(t, c.dir, c.siblings)
			require.NoError(t, WriteFileAtomic(OS, filepath.Join(dir, "new"), nil))
			require.NoError(t, MakeDirectory(OS, filepath.Join(dir, "sub")))
			require.Equal(t, c.file, infoOf(t, dir, "new").Mode().Perm())
			require.Equal(t, c.subdir, infoOf(t, dir, "sub").Mode().Perm())
		})
	}
}

func TestRootLeavesANewFileToTheUsersOfItsDirectory(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give a file away")
	}
	const user, group = 4711, 4712
	for name, c := range map[string]struct {
		dirOwner, segmentOwner int
		segment, perm          fs.FileMode // without a segment if 0
		wantOwner              int
		want                   fs.FileMode
	}{
		"an empty volume":             {0, 0, 0, 0o644, 0, 0o660},
		"a secret in an empty volume": {0, 0, 0, 0o600, 0, 0o660},
		"a volume with root's files":  {0, 0, 0o660, 0o644, 0, 0o660},
		"a volume with private files": {0, user, 0o600, 0o644, user, 0o600},
		"a secret beside shared ones": {0, user, 0o660, 0o600, user, 0o600},
		"the group reads":             {user, user, 0o644, 0o644, user, 0o640},
	} {
		t.Run(name, func(t *testing.T) {
			dir := surroundings(t, 0o770, nil)
			require.NoError(t, os.Chown(dir, c.dirOwner, group))
			if segment := filepath.Join(dir, aSegment); c.segment != 0 {
				require.NoError(t, os.WriteFile(segment, nil, 0o600))
				require.NoError(t, os.Chown(segment, c.segmentOwner, group))
				require.NoError(t, os.Chmod(segment, c.segment))
			}
			f, err := OS.OpenFile(filepath.Join(dir, "new"), os.O_WRONLY|os.O_CREATE, c.perm)
			require.NoError(t, err)
			require.NoError(t, f.Close())
			info := infoOf(t, dir, "new")
			uid, gid, _ := Owner(info)
			require.Equal(t, []any{c.wantOwner, group, c.want}, []any{uid, gid, info.Mode()})
		})
	}
}

func TestAPrivateCopyIsForTheGroupOnlyInASharedDirectory(t *testing.T) {
	for mode, want := range map[fs.FileMode]fs.FileMode{0o755: 0o600, 0o750: 0o600, 0o755 | fs.ModeSetgid: 0o640, 0o777 | fs.ModeSticky: 0o600} {
		top := surroundings(t, mode, nil)
		private := Private(OS, top)
		require.NoError(t, MakeDirectory(private, filepath.Join(top, "sub")))
		require.NoError(t, MakeEmpty(private, filepath.Join(top, "sub", "new")))
		require.Equal(t, want, infoOf(t, top, "sub", "new").Mode(), mode)
	}
}

func TestANewLogFollowsTheUmaskAndANewFileItsSiblings(t *testing.T) {
	const shared = 0o770 | fs.ModeSetgid
	for name, c := range map[string]struct {
		umask    int
		dir      fs.FileMode
		siblings map[string]fs.FileMode
		path     string
		want     fs.FileMode
	}{
		"a new log of a group":         {0o007, shared, nil, "log/new", 0o660},
		"a new private log":            {0o077, 0o755, nil, "log/new", 0o600},
		"a new open log":               {0o002, 0o755, nil, "log/new", 0o664},
		"beside an open segment":       {0o077, 0o755, map[string]fs.FileMode{aSegment: 0o644}, "new", 0o644},
		"beside a group's segment":     {0o077, 0o750, map[string]fs.FileMode{aSegment: 0o640}, "new", 0o640},
		"beside a read-only group":     {0o000, 0o755, map[string]fs.FileMode{aSegment: 0o644}, "new", 0o644},
		"the journal":                  {0o077, 0o755, map[string]fs.FileMode{aCheckpoint: 0o644}, "journal/new", 0o644},
		"a new partition":              {0o077, 0o755, map[string]fs.FileMode{aCheckpoint: 0o644}, "orders-0/new", 0o600},
		"a new partition of the group": {0o022, shared, map[string]fs.FileMode{aCheckpoint: 0o660}, "orders-0/new", 0o660},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(surroundings(t, c.dir, c.siblings), c.path)
			syscall.Umask(c.umask)
			require.NoError(t, MakeDirectory(OS, filepath.Dir(path)))
			require.NoError(t, MakeEmpty(OS, path))
			require.Equal(t, c.want, infoOf(t, path).Mode())
			require.Equal(t, c.want|c.want&0o444>>2, infoOf(t, filepath.Dir(path)).Mode().Perm())

			secret, err := OS.OpenFile(path+".secret", os.O_WRONLY|os.O_CREATE, 0o600)
			require.NoError(t, err)
			require.NoError(t, secret.Close())
			if c.dir != shared || os.Geteuid() != 0 { // root shares its secrets with the group of its volume
				require.EqualValues(t, 0o600, infoOf(t, path+".secret").Mode())
			}
		})
	}
}

func TestAnOpenUmaskDoesNotShareAPrivateCopy(t *testing.T) {
	top := filepath.Join(surroundings(t, 0o755, nil), "parent", "copy")
	syscall.Umask(0)
	require.NoError(t, MakeDirectory(Private(OS, top), top))
	require.NoError(t, MakeEmpty(Private(OS, top), filepath.Join(top, "new")))
	require.EqualValues(t, 0o600, infoOf(t, top, "new").Mode())
}
