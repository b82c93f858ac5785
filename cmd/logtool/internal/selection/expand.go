package selection

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/layout"
)

// ExpandAll replaces globs, lists, topics and server.properties with the paths that they stand for.
func ExpandAll(a *app.App, args []string) (paths []string, err error) {
	for _, arg := range args {
		more, err := Expand(a, arg)
		if err != nil {
			return nil, err
		}
		paths = append(paths, more...)
	}
	return paths, nil
}

// Expand returns the paths that an argument stands for. An argument that exists, or that matches
// nothing, is returned unchanged.
func Expand(a *app.App, arg string) ([]string, error) {
	if kafka.IsURL(arg) {
		return []string{arg}, nil
	}
	info, err := a.FS.Stat(arg)
	switch {
	case err == nil && !info.IsDir() && filepath.Ext(arg) == ".properties" && !ondisk.IsLogFile(arg):
		return logdir.ReadServerProperties(a, arg)
	case err == nil || arg == "":
		return []string{arg}, nil
	case isList(a, arg):
		return ExpandAll(a, logdir.SplitList(arg))
	}
	d, name := logdir.At(a, filepath.Dir(filepath.Clean(arg))), filepath.Base(arg)
	if d != nil {
		d.LeaveOut(func(p layout.Dir) bool {
			folder := filepath.Base(d.PartitionPath(p))
			matches, _ := filepath.Match(name, folder)
			return p.Topic == name || matches && folder != name // ExplainAbsent reports a single partition
		})
	}
	if matches, _ := filepath.Glob(arg); len(matches) > 0 {
		return matches, nil
	}
	var partitions []string
	if d != nil {
		for _, p := range slices.Concat(d.Metadata, d.Partitions) {
			if p.Topic == name {
				partitions = append(partitions, d.PartitionPath(p))
			}
		}
	}
	if partitions == nil && d != nil && len(d.MissingAmong(func(p layout.Dir) bool { return p.Topic == name })) > 0 {
		return nil, app.Damagef("no partition of %s is left", arg)
	}
	if partitions == nil {
		return []string{arg}, nil
	}
	return partitions, nil
}

// isList reports whether the commas in arg separate paths. They do not if they belong to the name of something that exists.
func isList(a *app.App, arg string) bool {
	comma := strings.LastIndexByte(arg, ',')
	if comma < 0 {
		return false
	}
	if end := strings.IndexAny(arg[comma:], "/"+string(filepath.Separator)); end >= 0 {
		arg = arg[:comma+end]
	}
	matches, _ := filepath.Glob(arg) // a malformed pattern matches nothing
	return len(matches) == 0 && !ondisk.Exists(a, arg)
}
