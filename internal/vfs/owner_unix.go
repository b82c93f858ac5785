//go:build unix

package vfs

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// This file has the rule for the permissions and the owner of every new file and directory. It gets the permissions
// of its models (see modelsOf), as far as its directory and its caller allow. A new log, and a file without models,
// follow the umask.

// hasPermissions is true if the mode of a file says who may use it.
const hasPermissions = true

// Owner returns the numeric user and group IDs of a file's owner. ok is false if info has no such IDs.
func Owner(info fs.FileInfo) (uid, gid int, ok bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return int(stat.Uid), int(stat.Gid), true
}

// createInheriting opens a file that was missing a moment ago.
func createInheriting(name string, flag int, perm fs.FileMode) (*os.File, error) {
	in := inherit(name, perm)
	// O_EXCL does not follow symlinks, so the owner is changed only on a file that this call created.
	f, err := os.OpenFile(name, flag|os.O_EXCL, in.perm)
	if errors.Is(err, fs.ErrExist) {
		return os.OpenFile(name, flag, in.perm)
	}
	if err == nil {
		in.apply(f)
	}
	return f, err
}

func mkdirAll(name string, perm fs.FileMode) error {
	if _, err := os.Lstat(name); name == "" || !errors.Is(err, fs.ErrNotExist) {
		return os.MkdirAll(name, perm)
	}
	name = filepath.Clean(name)
	if parent := filepath.Dir(name); parent != name {
		if err := mkdirAll(parent, perm); err != nil {
			return err
		}
	}
	in := inherit(name, perm)
	if os.Mkdir(name, in.perm) != nil {
		return os.MkdirAll(name, in.perm) // another process may have created it meanwhile
	}
	if !in.chown && in.granted == 0 {
		return nil
	}
	dir, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	in.apply(dir)
	return dir.Close()
}

// inheritance is what a new file or directory gets from its surroundings.
type inheritance struct {
	perm     fs.FileMode // the umask applies too
	granted  fs.FileMode // it gets these permissions whatever the umask is
	uid, gid int
	chown    bool // this process would give it another owner or group
}

func inherit(name string, perm fs.FileMode) inheritance {
	perm |= perm & 0o044 >> 1 // the caller says who may read; see FS.OpenFile
	dir, err := os.Stat(filepath.Dir(name))
	if err != nil || dir.Mode()&fs.ModeSticky != 0 { // a shared directory, like /tmp
		return inheritance{perm: perm}
	}
	in, self := inheritance{perm: perm}, os.Geteuid()
	in.uid, in.gid, _ = Owner(dir)
	dirGroup, groupWrites := in.gid, dir.Mode()&0o020 != 0 && self == 0 && in.uid == 0
	models, newLog := modelsOf(name)
	if len(models) > 0 {
		shared := fs.ModePerm
		for _, m := range models {
			shared &= m.Mode()
		}
		uid, gid, _ := Owner(models[0])
		in.uid = cmp.Or(uid, in.uid)
		if favorsGroup(shared) {
			in.gid = gid
		}
		in.perm &= 0o700 | shared | shared&0o044>>2
		groupWrites = shared&0o020 != 0
	}
	// Root gives the file away, because the broker or program that normally uses the directory could not write to it.
	if self != 0 {
		in.uid = self
	}
	if given := dir.Mode()&fs.ModeSetgid != 0 && in.gid == dirGroup; !given && !mayGiveTo(in.gid) {
		in.gid = os.Getegid()
		in.perm = withoutGroup(in.perm) // the permissions of the model's group are not for another one
		groupWrites = false
	}
	in.perm &= allowedIn(dir, in.uid, in.gid)
	if len(models) > 0 && !newLog {
		in.granted = in.perm
	}
	// A container's volume is typically owned by root, and the broker reaches even its secrets through its group.
	// Root's own group may write only because of the umask, unless the setgid bit names it.
	volume := in.uid == 0 && (in.gid != os.Getegid() || dir.Mode()&fs.ModeSetgid != 0)
	share := groupWrites && (in.perm&0o070 != 0 || volume)
	if share {
		in.granted |= in.perm & 0o700 >> 3
	}
	in.chown = in.uid != self
	if self == 0 || share || favorsGroup(in.perm) {
		in.chown = in.chown || in.gid != os.Getegid() || in.gid != dirGroup
	}
	return in
}

// favorsGroup reports whether the group has a permission that others lack.
func favorsGroup(mode fs.FileMode) bool { return mode != withoutGroup(mode) }

func mayGiveTo(gid int) bool {
	if os.Geteuid() == 0 || os.Getegid() == gid {
		return true
	}
	groups, _ := os.Getgroups()
	return slices.Contains(groups, gid)
}

// apply ignores errors, because some file systems have no owners or map root to another user.
func (in inheritance) apply(f *os.File) {
	if in.chown && f.Chown(in.uid, in.gid) != nil {
		_ = f.Chown(-1, in.gid)
	}
	if in.granted == 0 {
		return
	}
	if own, err := f.Stat(); err == nil && in.granted&^own.Mode() != 0 {
		_ = f.Chmod(own.Mode() | in.granted)
	}
}

// listedNames limits the search for a segment, so that a new file costs the same in a directory of any size.
const listedNames = 128

// modelsOf returns the files that show how open a new file may be: the one that it will replace, and a sibling that is
// typical of the directory. That is a checkpoint in a log directory, and a segment in a log. Other siblings do not
// count, because a secret such as the users file says nothing about the rest. The first files in a subdirectory
// of a log directory have that directory's checkpoint as their model. newLog is true for a partition and its first files.
func modelsOf(name string) (models []fs.FileInfo, newLog bool) {
	const checkpoint = "recovery-point-offset-checkpoint"
	dir, base := filepath.Split(name)
	add := func(sibling string) bool {
		info, err := os.Lstat(dir + sibling)
		if err != nil || !info.Mode().IsRegular() {
			return false
		}
		models = append(models, info)
		return true
	}
	if replaced, ok := strings.CutSuffix(base, ".tmp"); ok {
		add(replaced)
	}
	stem, _, _ := strings.Cut(base, ".")
	switch {
	case isSegment(stem+".log") && add(stem+".log"):
	case add(checkpoint):
		newLog = isPartition(base)
	case add(newestSegment(dir)):
	case add(".lock"): // the first file of a new log or log directory
		newLog = isPartition(base)
	case len(models) == 0 && add("../"+checkpoint):
		newLog = isPartition(filepath.Base(dir))
	}
	return models, newLog
}

// isPartition reports whether a name ends with a dash and a number.
func isPartition(name string) bool {
	topic := strings.TrimRight(name, "0123456789")
	return topic != name && strings.HasSuffix(topic, "-")
}

func isSegment(name string) bool {
	return len(name) == len("00000000000000000000.log") && strings.TrimLeft(name, "0123456789") == ".log"
}

// newestSegment returns the last .log file among the first names in a directory, or "".
func newestSegment(dir string) (newest string) {
	f, err := os.Open(dir + ".")
	if err != nil {
		return ""
	}
	defer f.Close()
	names, _ := f.Readdirnames(listedNames)
	for _, name := range names {
		if isSegment(name) {
			newest = max(newest, name)
		}
	}
	return newest
}
