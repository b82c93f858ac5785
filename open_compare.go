package seglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/logfiles"
	"github.com/seglog/seglog/internal/engine/recovery"
	"github.com/seglog/seglog/internal/engine/rewound"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/manifest"
	"github.com/seglog/seglog/internal/store/backup"
	"github.com/seglog/seglog/internal/store/refetch"
	"github.com/seglog/seglog/internal/vfs"
)

// This file finds what a log has lost, and decides whether it may be served. The log must have what its manifest
// requires, and must continue its copy in the store. What it lacks is fetched, refused, or recorded as a rewind.

// plan reads the log and decides whether it needs recovery or must be refused. Apart from fetching
// lost files, it changes nothing.
func (o *opening) plan() (err error) {
	if to := o.shipping.to; to != nil {
		o.files.HasCopy = func() (has, known bool) {
			stored, known := to.Copy(o.folder())
			return stored.HasRecords() && !o.tiers.replaces, known
		}
	}
	o.found, err = o.files.Survey()
	if err != nil {
		return err
	}
	return o.compare(o.examine())
}

// examine plans the open of the surveyed log. It returns the reason to refuse the log, or nil.
func (o *opening) examine() (err error) {
	o.clean, o.toRecover, o.endsAt = o.files.State.Clean, nil, o.files.State.LogStartOffset
	o.remote, err = o.readRemote(o.found)
	if errors.Is(err, ErrNeedsStore) {
		return err
	}
	if len(o.found.Bases) == 0 {
		return cmp.Or(err, recovery.RefuseEmptied(o.files))
	}
	err = cmp.Or(err, recovery.RefuseHoles(o.files, o.found, o.remote))
	last := len(o.found.Bases) - 1
	closed := o.closedCleanly(o.files.OpenOne(o.found, last), o.clean)
	if err == nil && !closed && (o.owner == nil || !o.files.BrokerClosed()) {
		o.toRecover, err = o.recoverer().Plan(o.files.Open(o.found))
	}
	if err == nil && o.opts.CompactOnly {
		err = o.refuseLostTail()
	}
	if base := o.files.Findings.LostSegment; base > 0 && err == nil {
		err = recovery.LostFile(layout.LogName(base), OffsetRange{First: base}, errSegmentLost)
	}
	switch p := o.toRecover; {
	case p != nil && len(p.Segments) > 0:
		o.endsAt = p.Segments[len(p.Segments)-1].NextOffset
	case closed:
		o.endsAt = o.clean.EndOffset
	case o.files.Ships:
		var failed error
		o.endsAt, failed = o.files.EndOf(o.found, last)
		if err == nil && o.endsAt < o.files.State.DurableEnd {
			_, err = o.recoverer().Plan(o.files.Open(o.found))
		}
		err = cmp.Or(failed, err)
	}
	o.endsAt = max(o.endsAt, o.files.State.LogStartOffset) // a log that ends below its start begins again there
	return err
}

// compare completes the log from its copy, if the store is claimed or the log shows a loss. The argument
// `refusal` is the result of examine. compare returns the reason to refuse the log that remains.
func (o *opening) compare(refusal error) error {
	f := o.files
	r := &refetch.Log{Ctx: context.Background(), Files: f}
	if o.tiers.cache != nil {
		r.Store = o.tiers.cache.Store.(backup.Reader)
	} else if store := o.opts.Remote; store.Store != nil {
		r.Store = backup.NewReader(store.Store, store.Timeout)
	}
	if to := o.shipping.to; to != nil {
		var stored *backup.Copy
		stored, o.tiers.compared = to.Copy(o.folder())
		r.UseCopy(stored, o.tiers.replaces)
	}
	conflict := f.Ships && len(f.Manifest().Ranges(manifest.Conflict)) > 0
	lost := f.InDoubt() || f.State.Offloaded && o.remote == nil || len(o.found.Bases) == 0 && f.State.DurableEnd > f.State.LogStartOffset
	switch {
	case o.tiers.compared:
	case conflict:
		return o.inDoubt(refetch.ErrConflict)
	case !f.Ships || errors.Is(refusal, ErrNeedsStore) || !lost && !isLoss(refusal):
		return o.inDoubt(refusal)
	case r.Store == backup.Reader{}:
		return o.inDoubt(cmp.Or(refusal, recovery.LostFile(filepath.Base(f.Path), OffsetRange{}, errors.New("its first records are absent, and were not deleted"))))
	default:
		if err := r.FindCopy(); err != nil {
			return o.cannotFetch(err)
		}
	}
	refusal, err := o.fetch(r, refusal)
	if r.Overwritten {
		o.logger().Warn(backup.Overwritten)
	}
	if len(r.Names) > 0 {
		condition.Notice.Warn(o.logger(), "fetched absent files from the remote store", "files", len(r.Names), "first", r.Names[0])
		f.Findings.SetAside = append(f.Findings.SetAside, r.Saved...)
		o.fetched, o.recovery.Rewound = append(o.fetched, r.Fetched...), o.recovery.Rewound || r.Rewound
	}
	if errors.Is(err, refetch.ErrConflict) || errors.Is(err, refetch.ErrOtherTopic) {
		return o.inDoubt(err)
	} else if err != nil {
		return o.cannotFetch(err)
	}
	return o.inDoubt(refusal)
}

// fetch fetches and examines the log until its end no longer changes.
func (o *opening) fetch(r *refetch.Log, refusal error) (_, err error) {
	f := o.files
	if vacant, _ := refetch.IsVacant(f.FS, f.Path); vacant && r.Copy != nil {
		if err = r.Seed(); err == nil {
			o.found, err = f.Survey()
		}
		refusal = o.examine()
	}
	if err == nil {
		err = r.Compare(o.found, o.endsAt)
	}
	before := f.Manifest()
	for tried := map[int64]bool{}; err == nil && !tried[o.endsAt]; {
		names, missing := len(r.Names), len(f.Findings.Missing)
		if tried[o.endsAt], err = true, r.Fetch(o.found, o.endsAt); err == nil && len(r.Names) > names {
			o.found, err = f.Resurvey()
		}
		if err == nil {
			err = r.Accept(o.found, before)
		}
		if err == nil && (len(r.Names) > names || len(f.Findings.Missing) < missing) {
			refusal = o.examine()
		}
	}
	return refusal, err
}

func (l *Log) folder() string {
	if l.owner == nil {
		return "."
	}
	return filepath.Base(l.files.Path)
}

func isLoss(err error) bool {
	var damage *CorruptionError
	return errors.As(err, new(*recovery.LostError)) || errors.As(err, new(*MissingEndError)) || errors.As(err, &damage) && damage.File == layout.TiersName
}

// inDoubt adds to a refusal for a loss the command that ends it.
func (o *opening) inDoubt(refusal error) error {
	if refusal == nil {
		return nil
	}
	repair := scrub.RepairCommand(o.files.Path)
	switch {
	case errors.Is(refusal, refetch.ErrOtherTopic):
		return &doubtError{refusal}
	case errors.Is(refusal, refetch.ErrConflict):
		return &doubtError{fmt.Errorf("%w; to take the copy, and keep differing segments as .cut files, run %s (add --remote URL unless a server has the store)", refusal, repair)}
	case !isLoss(refusal):
		return refusal
	case o.files.Ships && o.tiers.cache == nil && o.opts.Remote.Store == nil:
		return &doubtError{fmt.Errorf("%w; open it with its remote store to fetch them, or accept the loss with %s", refusal, repair)}
	}
	return &doubtError{fmt.Errorf("%w; put the files back and restart, fetch them from a backup with %s, or accept the loss with %s",
		refusal, strings.TrimSuffix(repair, "--yes")+"--remote URL --yes", repair)}
}

func (o *opening) cannotFetch(err error) error {
	return fmt.Errorf("%w: %w: %w; wait for the store, or accept the loss with %s",
		errCannotFetch, ErrRemoteUnavailable, err, scrub.RepairCommand(o.files.Path))
}

// recordOpen brings the manifest up to date with the opened log. If the log was not compared with its copy, it
// records where the log continues, so that the comparison can follow at any time.
func (o *opening) recordOpen() error {
	f := o.files
	unchanged := f.State.RecoveryPoint
	if p := o.toRecover; p != nil && (f.Foreign() || p.First == 0) {
		unchanged = 0
	} else if p != nil {
		unchanged = o.found.Bases[p.First]
	}
	opened := logfiles.Segments{Bases: o.set().Bases(), Ends: map[int64]int64{}}
	for i := len(opened.Bases) - 1; i > 0 && opened.Bases[i] > f.GapsBelow && !f.Foreign(); i-- {
		opened.Ends[opened.Bases[i-1]] = opened.Bases[i] // recovery leaves no gap there
	}
	err := f.Relist(opened, unchanged, f.State.RecoveryPoint, f.Findings.Missing)
	if m := f.Manifest(); o.writes.End() < m.Cuts.Last().Offset && (err == nil || vfs.IsNoSpace(err)) {
		err = f.RecordEdits(m.LowerLastCut(o.writes.End()))
	}
	if f.Ships && !o.tiers.compared && (err == nil || vfs.IsNoSpace(err)) {
		err = f.RecordEdits(f.Manifest().Resume(o.writes.End(), o.toRecover != nil))
	}
	o.publish(func(v *view) { v.Point = f.Manifest().Now() })
	if vfs.IsNoSpace(err) { // a log must open on a full disk
		return nil
	}
	return err
}

// applyRewinds acts on the rewinds in the log's own directory: it passes them to the log directory, and puts the open
// transactions in doubt. After a rewind or a crash it begins a leader epoch.
func (l *Log) applyRewinds(crashed bool) error {
	all, err := l.files.Rewinds().Pending(l.writes.End())
	if err == nil && len(all) > 0 {
		all, err = l.files.Rewinds().LowerTruncations(l.writes.End())
		err = l.files.UnlessFullAndUnused(err)
	}
	if err != nil {
		return err
	}
	var epoch int32
	var doubtBelow int64
	for _, r := range all {
		if r.Emptying { // this open has only completed a truncation
			l.recovery.Restarted = false
		}
		if r.Concerns(rewound.ThisLog) {
			epoch = max(epoch, r.Epoch)
			doubtBelow = max(doubtBelow, min(r.End, l.writes.End()))
		}
		if r.Concerns(rewound.ThisLog) && !r.Opened {
			if err := l.epochs.NoteLoss(r.End); err != nil {
				return err
			}
		}
		if r.AwaitsDirectory() && l.files.Root() != "" {
			if err := l.files.PassRewind(r); err != nil {
				return err
			}
		}
	}
	if crashed || l.epochs.Current() < epoch {
		err = l.epochs.Raise(epoch)
	}
	if err != nil || len(all) == 0 {
		return err
	}
	if err := l.epochs.Save(); err != nil {
		return err
	}
	// A replica gets its markers from the leader, and the group coordinator must be able to lower pending offsets.
	if l.opts.Replicated || strings.HasPrefix(filepath.Base(l.files.Path), brokermeta.OffsetsTopic+"-") {
		doubtBelow = 0
	}
	return l.limitDoubtLocked(doubtBelow)
}

// tracked is a partition's log, as the partition's rewound.Tracker uses it.
type tracked struct{ log *Log }

func (t tracked) Start() int64 { return t.log.logStart() }

func (t tracked) End() int64 { return t.log.writes.End() }

func (t tracked) EpochZeroEnd() int64 { return t.log.files.StateNow().Marks.ZeroEnd }

// RecordLoss does for an open log what an open does after a loss.
func (t tracked) RecordLoss(end int64) error {
	l := t.log
	l.append.Lock()
	defer l.append.Unlock()
	if err := l.writableLocked(); err != nil {
		return err
	}
	if err := l.files.RecordLoss(end); err != nil {
		return err
	}
	floor, err := checkpoint.ReadEpochFloor(l.opts.FS, l.files.Root())
	if err != nil {
		return err
	}
	if err := l.epochs.Raise(floor); err != nil {
		return err
	}
	if err := l.applyRewinds(false); err != nil {
		return err
	}
	return l.owner.announceRewinds(false)
}
