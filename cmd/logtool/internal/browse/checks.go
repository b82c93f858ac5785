package browse

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/vfs"
)

// Checks has the damage that the last check of each log has found. Its zero value is ready, and several
// goroutines may use it.
type Checks struct {
	mu    sync.Mutex
	byLog map[string][]FileDamage
}

// FileDamage is a finding that holds until its file changes.
type FileDamage struct {
	Finding
	path, version string
}

// DamageIn ties a finding to the file at path as it is now.
func DamageIn(fsys vfs.FS, path string, f Finding) FileDamage {
	return FileDamage{f, path, version(fsys, path)}
}

// version returns a text that changes when a file is written, replaced or removed, as by a repair.
func version(fsys vfs.FS, path string) string {
	info, err := fsys.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Size(), info.ModTime())
}

// Replace stores the damage of the logs that were checked, by their paths. A sound log has nil.
func (c *Checks) Replace(byLog map[string][]FileDamage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byLog == nil {
		c.byLog = map[string][]FileDamage{}
	}
	maps.Copy(c.byLog, byLog)
	maps.DeleteFunc(c.byLog, func(_ string, found []FileDamage) bool { return found == nil })
}

// Found returns the damage in the wanted logs, unless the file has changed since.
func (c *Checks) Found(fsys vfs.FS, wanted func(log string) bool) (all []Finding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, log := range slices.Sorted(maps.Keys(c.byLog)) {
		for _, f := range c.byLog[log] {
			if wanted(log) && f.version == version(fsys, f.path) {
				all = append(all, f.Finding)
			}
		}
	}
	return all
}

// DamagedSegment returns the finding for the segment with a base offset.
func DamagedSegment(a *app.App, p *Partition, base int64, text string) Finding {
	fix := logdir.WithStore(a, p.Path, scrub.RepairCommand(p.Path))
	return Finding{Severity: "damage", Where: p.Name(), Text: text, Fix: a.WithRemote(fix), Fetch: logdir.FetchFirst(a, fix), Offset: base}
}
