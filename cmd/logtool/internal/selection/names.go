package selection

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/ondisk"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/cluster/kafka"
	"github.com/seglog/seglog/internal/files/layout"
)

// This file lists the names of topics, for suggestions and for completion.

// LocalPaths is ExpandAll for the arguments that are no URLs. It also leaves out the URLs that a list or a
// server.properties contains, and the arguments that cannot be read.
func LocalPaths(a *app.App, args []string) (paths []string) {
	isURL := func(arg string) bool { return strings.Contains(arg, "://") }
	for _, arg := range args {
		if !isURL(arg) {
			more, _ := Expand(a, arg)
			paths = append(paths, slices.DeleteFunc(more, isURL)...)
		}
	}
	return paths
}

// LocalTopics returns the topics of the log directories and partitions among args. It only lists directories.
func LocalTopics(a *app.App, args []string) (names []string) {
	for _, path := range LocalPaths(a, args) {
		if d := logdir.At(a, path); d != nil {
			names = append(names, d.Topics()...)
		} else if t := logdir.TargetAt(a, path); t.Topic != "" && ondisk.Exists(a, path) {
			names = append(names, t.Topic)
		}
	}
	return names
}

// SuggestNearest adds the nearest topic or partition to the error of a command whose argument names none.
func SuggestNearest(a *app.App, args []string, err error) error {
	var missing *kafka.MissingError
	var absent *fs.PathError
	switch {
	case errors.As(err, &missing) && missing.Partition < 0:
		return app.WithNearest(err, missing.Topic, topicsOfRun(a))
	case errors.As(err, &absent) && errors.Is(err, fs.ErrNotExist) && slices.Contains(args, absent.Path):
		if near := nearestPath(a, filepath.Clean(absent.Path)); near != "" {
			return fmt.Errorf("%w; did you mean %s?", err, typed.ShellWord(near))
		}
	}
	return err
}

// topicsOfRun returns the topics of the cluster that the command has connected to, or else those of the log
// directories that it has listed.
func topicsOfRun(a *app.App) (names []string) {
	if len(a.Connected) == 0 {
		for _, path := range slices.Sorted(maps.Keys(a.LogDirs)) {
			if d := logdir.Listed(a, path); d != nil {
				names = append(names, d.Topics()...)
			}
		}
		return names
	}
	if len(a.Connected) > 1 { // it is unknown which of them lacks the topic
		return nil
	}
	ctx, cancel := context.WithTimeout(a.Context(), app.NamesTimeout)
	defer cancel()
	for _, c := range a.Connected {
		topics, _ := c.Topics(ctx) // after an error there is just no suggestion
		for _, t := range topics {
			names = append(names, t.Name)
		}
	}
	return names
}

// nearestPath returns the topic or partition of a log directory that an absent path may mean, or "". A
// partition's number is never corrected: another partition has other records.
func nearestPath(a *app.App, path string) string {
	d := logdir.At(a, filepath.Dir(path))
	if d == nil {
		return ""
	}
	name := filepath.Base(path)
	if p, err := layout.ParseDir(name); err == nil {
		p.Topic = app.Nearest(p.Topic, d.Topics())
		if slices.Contains(d.Partitions, p) {
			return filepath.Join(filepath.Dir(path), filepath.Base(d.PartitionPath(p)))
		}
	} else if topic := app.Nearest(name, d.Topics()); topic != "" {
		return filepath.Join(filepath.Dir(path), topic)
	}
	return ""
}
