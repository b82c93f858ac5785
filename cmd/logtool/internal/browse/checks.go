package browse

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/repairadvice"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/vfs"
)

// Checks has the damage that the last check of each log has found, and what pages have met since. Its zero value
// is ready, and several goroutines may use it.
type Checks struct {
	mu    sync.Mutex
	byLog map[string][]FileDamage
	whole time.Time
}

// NoteWhole records that a check of all logs has ended.
func (c *Checks) NoteWhole() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.whole = time.Now()
}

// LastWhole returns the time of the last NoteWhole, or zero.
func (c *Checks) LastWhole() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.whole
}

// FileDamage is a finding that holds until its file is changed by anything but an append.
type FileDamage struct {
	Finding
	path string
	info fs.FileInfo // nil if there was no such file
	tail string      // the last bytes of the file at that time
	// expires is set for the partition of a broker, whose repair cannot be seen here.
	expires time.Time
}

// brokerDamageAge is how long damage on a broker is shown after a page has met it.
const brokerDamageAge = time.Hour

// DamageIn ties a finding to the file at path as it is now.
func DamageIn(fsys vfs.FS, path string, f Finding) FileDamage {
	d := FileDamage{Finding: f, path: path}
	if info, err := fsys.Stat(path); err == nil {
		d.info, d.tail = info, bytesBefore(fsys, path, info.Size())
	}
	return d
}

// bytesBefore returns "" if the file cannot be read.
func bytesBefore(fsys vfs.FS, path string, end int64) string {
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return ""
	}
	defer f.Close()
	b := make([]byte, min(end, 256))
	n, _ := f.ReadAt(b, end-int64(len(b)))
	return string(b[:n])
}

func (d *FileDamage) holds(fsys vfs.FS) bool {
	if !d.expires.IsZero() {
		return time.Now().Before(d.expires)
	}
	info, err := fsys.Stat(d.path)
	switch {
	case err != nil || d.info == nil:
		return err != nil && d.info == nil
	case info.Size() > d.info.Size() && d.tail != "":
		return vfs.SameFile(info, d.info) && bytesBefore(fsys, d.path, d.info.Size()) == d.tail
	}
	return info.Size() == d.info.Size() && info.ModTime().Equal(d.info.ModTime())
}

// Add stores damage that a page has met in a partition, unless that segment is known to be damaged. offset is
// where the damage is, or -1. It is used if the cause does not name a segment.
func (c *Checks) Add(a *app.App, p *Partition, offset int64, cause error) {
	path := p.Path
	if damage := (*seglog.CorruptionError)(nil); errors.As(cause, &damage) && p.Broker == nil {
		offset = damage.BaseOffset
		if _, err := a.FS.Stat(filepath.Join(path, damage.File)); err == nil { // otherwise it is offloaded
			path = filepath.Join(path, damage.File)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	known := slices.DeleteFunc(c.byLog[p.Path], func(d FileDamage) bool { return !d.holds(a.FS) })
	switch {
	case len(known) >= maxMet, slices.ContainsFunc(known, func(d FileDamage) bool { return d.Offset == offset }):
	case p.Broker != nil:
		found := Finding{Severity: "damage", Where: p.Name(), Text: cause.Error(), Offset: offset}
		known = append(known, FileDamage{Finding: found, expires: time.Now().Add(brokerDamageAge)})
	default:
		known = append(known, DamageIn(a.FS, path, DamagedSegment(a, p, offset, cause.Error())))
	}
	if c.byLog == nil {
		c.byLog = map[string][]FileDamage{}
	}
	c.byLog[p.Path] = known
}

// maxMet limits what Add stores for one log.
const maxMet = 200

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
			if wanted(log) && f.holds(fsys) {
				all = append(all, f.Finding)
			}
		}
	}
	return all
}

// DamagedSegment returns the finding for the segment with a base offset.
func DamagedSegment(a *app.App, p *Partition, base int64, text string) Finding {
	fix := repairadvice.WithStore(a, p.Path, scrub.RepairCommand(p.Path))
	return Finding{Severity: "damage", Where: p.Name(), Text: text, Fix: a.WithRemote(fix), Fetch: repairadvice.FetchFirst(a, fix), Offset: base}
}
