package seglog

import (
	"errors"
	"fmt"
	"io/fs"
)

// This file opens and refreshes a read-only Dir.

// startReadOnly reads the directory and changes nothing. A missing checkpoint counts as empty.
func (d *Dir) startReadOnly() error {
	fi, err := d.opts.FS.Stat(d.path)
	if err != nil {
		return err
	}
	if !fi.IsDir() {
		return &fs.PathError{Op: "open", Path: d.path, Err: errors.New("not a directory")}
	}
	if err := d.checkDirectory(); err != nil {
		return err
	}
	if err := d.linkStore(); err != nil {
		return err
	}
	if err := d.identify(); err != nil {
		return err
	}
	if err := d.readCleanMarker(); err != nil {
		return err
	}
	if err := d.readCheckpoints(); err != nil {
		return err
	}
	if err := d.list(); err != nil {
		return err
	}
	return d.loadDeletions()
}

// Refresh lists the partitions of a read-only Dir again, and calls Log.Refresh on its open
// logs. It closes the logs of partitions that are gone. It continues after an error, and
// returns all errors joined.
func (d *Dir) Refresh() error {
	if !d.opts.ReadOnly {
		return fmt.Errorf("refresh: %w", &OptionError{Field: "ReadOnly", Value: "false", Want: "true"})
	}
	if err := d.begin(); err != nil {
		return fmt.Errorf("refresh: %w", err)
	}
	defer d.working.Done()
	errs := []error{d.listAndForget()}
	for _, p := range d.all() {
		p.setAside.Store(nil) // opening the partition may succeed now
		p.topicID.Store(nil)
		l := p.log.Load()
		if l == nil || l.closed() {
			continue
		}
		if err := l.Refresh(); p.deletedMeanwhile(err) {
			errs = append(errs, d.listAndForget())
		} else if err != nil && !errors.Is(err, ErrClosed) {
			errs = append(errs, fmt.Errorf("partition %s: %w", p.topicPartition, err))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("refresh log directory %s: %w", d.path, err)
	}
	return nil
}

// listAndForget lists the partitions again, and closes the logs of partitions that have been removed.
func (d *Dir) listAndForget() error {
	gone, err := d.listAgain()
	errs := []error{err, d.deletions.Load(d.has)}
	for _, p := range gone {
		errs = append(errs, p.forget())
	}
	return errors.Join(errs...)
}

// deletedMeanwhile reports whether err occurred because another process deleted the partition.
func (p *partition) deletedMeanwhile(err error) bool {
	if err == nil || !p.dir.opts.ReadOnly {
		return false
	}
	_, err = p.dir.opts.FS.Stat(p.path)
	return errors.Is(err, fs.ErrNotExist)
}

// listAgain replaces the list of partitions, and returns the partitions that have been removed. A
// partition that still exists keeps its *partition value.
func (d *Dir) listAgain() ([]*partition, error) {
	parts, others, err := d.readEntries()
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.mu.partitions
	clear(d.mu.perTopic)
	clear(d.mu.perFolded)
	d.mu.revision++
	d.mu.partitions, d.mu.sorted = map[topicPartition]*partition{}, nil
	d.addListedLocked(parts, others)
	var gone []*partition
	for tp, p := range before {
		if d.mu.partitions[tp] != nil {
			d.mu.partitions[tp] = p
		} else {
			gone = append(gone, p)
		}
	}
	return gone, nil
}

// forget closes the log of a partition that has been removed from the directory.
func (p *partition) forget() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gone = true
	if l := p.log.Load(); l != nil {
		return l.close()
	}
	return nil
}
