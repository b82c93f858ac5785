package offsets

import (
	"context"
	"slices"
	"strings"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
)

// This file lists the names of groups, for suggestions and for completion.

// groupNames returns the groups that can be read within app.NamesTimeout.
func (d *Dir) groupNames(ctx context.Context) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, app.NamesTimeout)
	defer cancel()
	for _, g := range d.groupsAtOpen(ctx) {
		names = append(names, g.Group)
	}
	slices.Sort(names)
	return names
}

// withNearestGroup adds a suggestion to err, which says that a group is unknown.
func (d *Dir) withNearestGroup(ctx context.Context, err error, group string) error {
	return app.WithNearest(err, group, d.groupNames(ctx))
}

// LocalGroups returns the groups of the log directories that the first argument names. It changes nothing, and
// returns nothing for a URL or after an error.
func LocalGroups(a *app.App, args []string) []string {
	paths := selection.LocalPaths(a, args[:min(1, len(args))])
	if len(paths) == 0 {
		return nil
	}
	d, err := OpenReadOnly(a.Context(), a, strings.Join(paths, ","))
	if err != nil {
		return nil
	}
	defer d.Close(nil)
	return d.groupNames(a.Context())
}
