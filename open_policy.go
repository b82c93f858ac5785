package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/engine/scrub"
	"github.com/seglog/seglog/internal/files/checkpoint"
)

// This file has what an open records about compaction, and the check of Options.CompactOnly.

// notePolicy puts the compaction settings of a single log into the state that the open will write. A log
// directory records those of its topics itself. A single log that was moved into one keeps its settings until its
// topic is compacted too.
func (o *opening) notePolicy() {
	st := &o.files.State
	single := o.owner == nil && o.files.Root() == ""
	st.SegmentFiles = single && o.opts.CompactOnly && o.opts.Remote.Store == nil && (st.SegmentFiles || o.files.WasPlain())
	if o.opts.CompactOnly || o.opts.keepsPolicy {
		return
	}
	compacts := o.settings().CleanupPolicy.Compacts()
	if st.Compaction.Policy != 0 && !compacts {
		condition.AdviseOfPolicy(o.logger(), o.files.Path, "a compacted log is opened without compaction",
			"advice", "set its cleanup policy: retention can delete the last value of a key, and a later compaction deletes records without keys")
	}
	if single || (compacts && o.owner != nil) {
		st.Compaction = checkpoint.Compaction{}
	}
	if !single || !compacts {
		return
	}
	st.Compaction = checkpoint.Compaction{
		Policy: checkpoint.PolicyCompact, MinLag: max(0, o.opts.MinCompactionLag.Milliseconds()), DeleteRetention: max(0, o.opts.DeleteRetention.Milliseconds()),
	}
	if o.opts.CleanupPolicy.Deletes() {
		st.Compaction.Policy = checkpoint.PolicyCompactDelete
	}
}

// refuseLostTail returns an error if the planned recovery gives up records, whose keys would then have their
// earlier values.
func (o *opening) refuseLostTail() error {
	p := o.toRecover
	if p == nil || len(p.Segments) == 0 {
		return nil
	}
	segments := o.files.Open(o.found)
	s, tail := segments[p.First+len(p.Segments)-1], p.Segments[len(p.Segments)-1]
	loses, err := o.recoverer().LosesRecords(p, segments)
	if err == nil && !loses && o.files.WasPlain() { // no state says how much was synced
		_, loses, err = s.LostEnd(math.MaxInt64)
		loses = loses || tail.Cut > 0
	}
	if err != nil || !loses {
		return err
	}
	var missing error = &CorruptionError{
		File: s.Name(), BaseOffset: s.Base(), Position: tail.Bytes, FirstOffset: p.End(), LastOffset: -1, Err: errors.New("later records are missing"),
	}
	return fmt.Errorf("%w; keys may have lost their last values: accept that with %s", cmp.Or(tail.Reason, missing), scrub.RepairCommand(o.files.Path))
}
