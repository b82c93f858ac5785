package handover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/safety"
	"github.com/seglog/seglog/cmd/logtool/internal/typed"
	"github.com/seglog/seglog/internal/engine/journal"
	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/checkpoint"
	"github.com/seglog/seglog/internal/files/jsonfile"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/files/serverfile"
	"github.com/seglog/seglog/internal/vfs"
)

// This file reads what the directory says about itself, and refuses one that Kafka could not use.

// served is what a server has left in the directory. The packages serverfile, topicfile and dynamic describe the files.
type served struct {
	serverfile.State `json:"-"`
	// These are from seglog.settings.
	Groups   map[string]map[string]string
	Features map[string]int16
}

func (h *handover) file(name string) string { return filepath.Join(h.path, name) }

func (h *handover) readServed() (s served, err error) {
	s.State, err = serverfile.Read(h.app.FS, h.path)
	var syntax *serverfile.SyntaxError
	if errors.As(err, &syntax) {
		return s, app.Damagef("%s is damaged: %v", syntax.Path, syntax.Err)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	settings := h.file(layout.ServerSettingsName)
	data, err := jsonfile.Read(h.app.FS, settings, 4<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	} else if err != nil {
		return s, err
	}
	if err := json.Unmarshal(data, &s); err != nil {
		return s, app.Damagef("%s is damaged: %v", settings, err)
	}
	return s, nil
}

// checkAccess refuses to give Kafka less access control than the directory's last server had.
func (h *handover) checkAccess() (err error) {
	config := h.config
	config.Path = h.path
	config.Listeners, err = h.clientListeners()
	if err != nil {
		return err
	}
	return safety.CheckAccess(h.served.Access, config, h.withoutUsers)
}

// dirOptions returns options with which a Dir removes no record. They have the defaults of the last
// server, so that the server which settles the directory records them again.
func (h *handover) dirOptions() (seglog.DirOptions, error) {
	log, err := seglog.OptionsFromProperties(seglog.Options{RefuseCut: true}, h.served.Defaults.Retention())
	if err != nil {
		return seglog.DirOptions{}, app.Damagef("%s is damaged: %v", h.file(layout.ServerStateName), err)
	}
	return seglog.DirOptions{FS: h.app.FS, Log: log, ManualMaintenance: true, TransientSettings: true, LookupBytes: -1}, nil
}

// preview checks the directory and plans the hand-over, without a change.
func (h *handover) preview(ctx context.Context, network *network) (_ *plan, err error) {
	home, isLogDir, err := logdir.Find(h.app, h.path)
	if err != nil {
		return nil, err
	}
	h.home = home
	if !isLogDir {
		return nil, app.Hint(fmt.Errorf("%s is not a log directory: Kafka needs a directory of partitions, each named TOPIC-NUMBER", h.path),
			"the parent directory; or move a single log into a new directory, as DIR/TOPIC-0")
	}
	logdir.WarnIfIncomplete(h.app, h.path)
	if err := home.RefuseLost(); err != nil && !h.DryRun {
		return nil, err
	} else if err != nil {
		h.Refused = true
		h.app.Incomplete("a real run would be refused: %v", err)
	}
	for _, p := range home.Partitions {
		h.app.LookForLosses(home.PartitionPath(p))
	}
	if held, _ := h.app.FS.LockHeld(h.file(layout.LockFileName)); held && !h.DryRun {
		return nil, &vfs.LockError{Name: h.file(layout.LockFileName)}
	} else if held {
		h.Refused = true
		h.app.Warnf("a real run would be refused while another process has %s open", h.path)
	}
	if err := h.checkOwner(); err != nil {
		return nil, err
	}
	h.served, err = h.readServed()
	if err != nil {
		return nil, err
	}
	if err := h.checkAccess(); err != nil {
		return nil, err
	}
	opts, err := h.dirOptions()
	if err != nil {
		return nil, err
	}
	opts.ReadOnly, opts.Remote = true, h.app.ReadRemote(h.path)
	dir, err := seglog.OpenDir(h.path, opts)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := errors.Join(h.checkLeftovers(dir), h.checkLocal(dir), h.checkMissing()); err != nil {
		return nil, err
	}
	p, err := h.plan(dir, network)
	if err == nil {
		for _, t := range p.cluster.Topics {
			h.warnOfExpired(dir, t)
			err = errors.Join(err, h.warnOfKeyless(ctx, dir, t), h.warnOfWaiting(ctx, dir, t))
		}
	}
	return p, err
}

// warnOfExpired names a topic whose retention has not been applied. A program may have kept its records
// by options of its own, which the directory does not store.
func (h *handover) warnOfExpired(dir *seglog.Dir, t *brokermeta.Topic) {
	limit, _ := strconv.ParseInt(t.Settings[retentionTime], 10, 64)
	if limit < 0 || !strings.Contains(t.Settings[policy], "delete") {
		return
	}
	for n := range t.Partitions {
		log, err := dir.Partition(t.Name, n)
		if err != nil {
			continue // it is missing, or the open for writing reports the error
		}
		segments, _ := h.app.Segments(log)
		if len(segments) > 0 && segments[0].MaxTimestamp > 0 && h.app.Now().UnixMilli()-segments[0].MaxTimestamp > limit {
			h.app.Warnf("topic %s has records older than its %s, which Kafka deletes at once; to keep them: logtool topics alter %s %[1]s --set %[2]s=-1",
				t.Name, retentionTime, typed.ShellWord(h.path))
			return
		}
	}
}

// checkOwner refuses a directory that is a broker's already. New metadata would replace its cluster's.
func (h *handover) checkOwner() error {
	unused, err := brokermeta.NeverStarted(h.app.FS, h.path)
	if err != nil {
		return err
	}
	identity, err := h.home.Identity()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// A program writes meta.properties too. A broker's metadata can be in ZooKeeper or in another directory.
	ours := func(p layout.Dir) bool {
		return h.home.Has(filepath.Join(h.home.Target(p).Name(), layout.SeglogStateName))
	}
	elsewhere := err == nil && !h.home.Has(brokermeta.DirName) && (identity.Version == 0 || !slices.ContainsFunc(h.home.Partitions, ours))
	if !unused || elsewhere || h.app.Broker.MetadataDir+h.config.Dir.MetadataDir != "" {
		return app.Hint(fmt.Errorf("refused: Kafka has formatted or used %s, so it belongs to a cluster already", h.path),
			"start that broker; docs/reference/handover.md says what to do first about topics that seglog has created there")
	}
	if _, err := h.home.Cluster(); err != nil && !errors.Is(err, brokermeta.ErrNone) {
		return app.Hint(app.Damagef("the metadata of an earlier hand-over is damaged: %v", err),
			"remove "+typed.ShellWord(h.file(brokermeta.DirName))+", and then check the settings of the topics")
	}
	return nil
}

func (h *handover) checkLeftovers(dir *seglog.Dir) error {
	for _, p := range dir.Leftovers() {
		if p.State == seglog.PartitionFuture || p.State == seglog.PartitionUnknown && p.Name != brokermeta.TempDirName {
			if err := h.Refuse(h.app, fmt.Sprintf("Kafka does not start beside the directory %s, which is not a partition", h.file(p.Name)), "move it elsewhere"); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkLocal refuses offloaded segments. Kafka would need a plugin that reads them.
func (h *handover) checkLocal(dir *seglog.Dir) error {
	for _, p := range dir.Partitions() {
		if !h.app.IsTiered(h.file(p.Name)) {
			continue
		}
		log, err := dir.Partition(p.Topic, p.Partition)
		if err != nil {
			return err
		}
		if tiers := log.Tiers(); tiers.OffloadedSegments > 0 {
			// After a crash the store lacks the newest records, so the backup comes first.
			return h.Refuse(h.app, fmt.Sprintf("%s has %s only in the remote store, where Kafka would not find them", p.Name, app.Plural(int64(tiers.OffloadedSegments), "segment", "segments")),
				fmt.Sprintf("logtool backup %s %s && logtool restore %[2]s COPY, and hand over COPY", typed.ShellWord(h.path), typed.ShellWord(tiers.Store)))
		}
	}
	return nil
}

// checkMissing refuses a partition that has had records and has no directory, such as one on a disk that
// is not mounted.
func (h *handover) checkMissing() error {
	if kept, err := journal.KeptFor(h.app.FS, h.path); err != nil {
		return err
	} else if len(kept) > 0 {
		return app.Hint(fmt.Errorf("the journal is kept for the missing partition %s-%d, and Kafka does not start with a journal", kept[0].Topic, kept[0].Partition),
			"put the partition back, or discard the journal with logtool replay "+typed.ShellWord(h.path)+" --yes")
	}
	missing, err := checkpoint.MissingPartitions(h.app.FS, h.path)
	if err != nil {
		return err
	}
	for _, line := range missing {
		if line.Offset > 0 && line.Topic != h.served.Unfinished.Topic {
			t := h.home.Target(layout.Dir{Topic: line.Topic, Partition: line.Partition})
			if err := h.UnlessForced(t, fmt.Sprintf("%s is missing, with its records below offset %d", t.Path, line.Offset)); err != nil {
				return err
			}
		}
	}
	return nil
}

// offsetsRetention returns the offsetslog.Options.Retention of the last server.
func (s served) offsetsRetention() time.Duration {
	if ms := s.Defaults.OffsetsMillis; ms >= 0 {
		return time.Duration(ms) * time.Millisecond
	}
	return -1
}

// load opens all logs, which recovers them after a crash.
func (h *handover) load(ctx context.Context, dir *seglog.Dir) error {
	if err := dir.Load(ctx, nil); err != nil {
		return err
	}
	for _, p := range dir.Partitions() {
		log, err := dir.Partition(p.Topic, p.Partition)
		if app.IsDamage(err) {
			return app.Hint(err, "logtool repair "+typed.ShellWord(h.file(p.Name)))
		} else if err != nil {
			return err
		}
		if err := h.app.ReportRecovery(h.file(p.Name), log); err != nil {
			return err
		}
	}
	return nil
}
