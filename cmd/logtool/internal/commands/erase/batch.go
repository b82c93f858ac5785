package erase

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/operate/control"
)

// This file erases from the partitions of a log directory in one call, so that the keys are prepared and sent only once.

// inDir reports whether t is opened through its log directory. OpenDir would turn a parent of single logs into one.
func inDir(t logdir.Target) bool { return t.Home != nil && t.Home.Marked }

// batches divides the logs into those that one call can handle: they are in the same log directory, and have the same
// keys. The logs of a directory keep their order.
func (o *eraseOptions) batches(logs []erased) (batches [][]*erased) {
	last := map[*logdir.Dir]int{}
	for i := range logs {
		e := &logs[i]
		if at, found := last[e.Home]; found && inDir(e.Target) && o.haveSameKeys(batches[at][0].Target, e.Target) {
			batches[at] = append(batches[at], e)
			continue
		}
		last[e.Home] = len(batches)
		batches = append(batches, []*erased{e})
	}
	return batches
}

func (o *eraseOptions) haveSameKeys(a, b logdir.Target) bool {
	return scopeOf(a) == scopeOf(b) || len(o.decoded[scopeOf(a)])+len(o.decoded[scopeOf(b)]) == 0
}

// eraseEach erases from the logs, or makes a dry run, and sets the outcome of each. It stops if `failed` returns an error
// for a log.
func (o *eraseOptions) eraseEach(ctx context.Context, s *selection.Selection, logs []erased, dryRun bool, failed func(*erased) error) (err error) {
	o.opened = map[*logdir.Dir]*seglog.Dir{}
	defer func() {
		for _, d := range o.opened {
			err = errors.Join(err, d.Close())
		}
	}()
	for _, k := range o.given {
		clear(k.records[:])
	}
	for _, batch := range o.batches(logs) {
		o.eraseBatch(ctx, s, batch, dryRun)
		for _, e := range batch {
			if err := s.HandleError(ctx, e.Target, failed(e)); err != nil {
				return err
			}
		}
	}
	return nil
}

// eraseBatch goes through the server if one holds the logs. It adds what it has found to the counts of the keys.
func (o *eraseOptions) eraseBatch(ctx context.Context, s *selection.Selection, batch []*erased, dryRun bool) {
	first := batch[0].Target
	server, err := o.ServerOf(first)
	if err == nil && server == nil && !dryRun {
		batch = slices.DeleteFunc(slices.Clone(batch), func(plan *erased) bool { // an open for writing would change files
			plan.done = !plan.matches() && !o.mayHaveCopies(*plan)
			return plan.done
		})
	}
	if len(batch) == 0 {
		return
	}
	forms, choice := slices.Concat(o.forms, o.decoded[scopeOf(first)]), o.choice
	choice.DryRun = dryRun
	for _, f := range forms {
		choice.Keys = append(choice.Keys, f.stored)
	}
	progress := o.app.Progress(activity(batch, dryRun))
	var res control.Erasure
	switch {
	case err != nil:
	case server != nil:
		res, err = server.Erase(ctx, partitionsOf(batch), choice, progress.Update)
	case inDir(first):
		res, err = o.eraseInDir(ctx, s, batch, choice, progress.Update)
	default:
		res, err = o.eraseAlone(ctx, batch[0], choice, progress.Update)
	}
	progress.Clear()
	for i, e := range batch {
		e.Erased = control.Erased{Err: err}
		if i < len(res.Logs) {
			e.Erased = res.Logs[i]
			e.Err = cmp.Or(e.Err, err)
		}
		e.done = true
	}
	for i, n := range res.KeyRecords {
		forms[i].key.records[forms[i].reading] += n
		if n > 0 {
			forms[i].key.part = cmp.Or(forms[i].key.part, forms[i].part)
		}
	}
}

func activity(batch []*erased, dryRun bool) string {
	path := batch[0].Path
	if len(batch) > 1 {
		path = batch[0].Home.Path
	}
	if dryRun {
		return "searching " + path
	}
	return "erasing from " + path
}

func partitionsOf(batch []*erased) (partitions []seglog.PartitionInfo) {
	for _, e := range batch {
		partitions = append(partitions, seglog.PartitionInfo{Topic: e.Topic, Partition: e.Partition})
	}
	return partitions
}

func (o *eraseOptions) eraseInDir(ctx context.Context, s *selection.Selection, batch []*erased, choice seglog.EraseOptions, progress func(done, total int64)) (control.Erasure, error) {
	d, err := o.openDir(s, batch[0].Home, choice.DryRun)
	if err != nil {
		return control.Erasure{}, err
	}
	res, err := control.Erase(ctx, d, partitionsOf(batch), choice, progress)
	for i := range res.Logs {
		e, outcome := batch[i], &res.Logs[i]
		if log, err := d.Partition(e.Topic, e.Partition); err == nil { // otherwise the outcome has the error
			outcome.Err = errors.Join(outcome.Err, o.release(e, log, choice.DryRun))
		}
	}
	return res, err
}

func (o *eraseOptions) eraseAlone(ctx context.Context, e *erased, choice seglog.EraseOptions, progress func(done, total int64)) (control.Erasure, error) {
	log, err := o.openAlone(e.Target, choice.DryRun)
	if err != nil {
		return control.Erasure{}, err
	}
	choice.Progress = control.EraseProgress(choice.DryRun, progress)
	res, err := log.Erase(ctx, &choice)
	all := control.Erasure{KeyRecords: res.KeyRecords}
	res.KeyRecords = nil // it would take much memory for many keys in many logs
	all.Logs = []control.Erased{{EraseResult: res, Err: errors.Join(err, o.release(e, log, choice.DryRun))}}
	return all, nil
}
