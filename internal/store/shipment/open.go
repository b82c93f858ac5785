package shipment

import (
	"fmt"
	"time"

	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/store/backup"
)

// openPatience is how long a shipment waits for logs to open.
const openPatience = 100 * time.Millisecond

// OpenAll opens the logs that the last shipment needs. That shipment reports the errors.
func (s *DirSource) OpenAll() { _, _, _ = s.newSelection(true).openAll(s.present(), true) }

// openAll opens and returns the logs of the partitions, and skips those that do not open. Unless the argument
// `wait` is true, it does not wait for a slow open. It then returns the closed log, if there is one.
func (s *selection) openAll(all []Partition, wait bool) (parts []Partition, logs []Log, err error) {
	var unopened, unhurried []Partition
	for _, p := range all {
		switch l := p.Log(); {
		case s.closed || (l != nil && !l.IsClosed()) || p.Phase() != Live:
		case wait || (l != nil && p.SetAside() == nil && l.HasFailed()): // recovery may change the records of a failed log
			unopened = append(unopened, p)
		default:
			unhurried = append(unhurried, p)
		}
	}
	s.openBriefly(unhurried)
	open := func(p Partition) error {
		if s.continuous() {
			p.TryOpen()
		} else if err := p.Open(); err != nil && (!s.Partial || p.SetAside() == nil) {
			return fmt.Errorf("partition %s: %w", p.Folder(), err)
		}
		return nil
	}
	if err := s.dir.OpenEach(unopened, open); err != nil {
		return nil, nil, err
	}
	parts, logs = make([]Partition, 0, len(all)), make([]Log, 0, len(all))
	for _, p := range all {
		switch l, aside := p.Log(), p.SetAside(); {
		case aside != nil && s.leavesOut() && p.Phase() == Live:
			s.skip(p, l, aside)
		case l == nil && (p.Phase() == Deleting || s.opening[p] != nil): // it was never opened, so it has not changed
			s.skip(p, l, nil)
		case l == nil:
			return nil, nil, fmt.Errorf("%w: partition %s is not open", backup.ErrChanged, p.Folder())
		default:
			if refused := l.Refusal(); refused != nil && s.leavesOut() {
				s.skip(p, l, refused)
				continue
			}
			parts, logs = append(parts, p), append(logs, l)
		}
	}
	return parts, logs, nil
}

// openBriefly opens logs in the background, and waits for them for at most openPatience. Afterwards
// s.opening has the partitions that are still being opened.
func (s *DirSource) openBriefly(parts []Partition) {
	var started []Partition
	var done []chan struct{}
	for _, p := range parts {
		if s.opening[p] == nil {
			s.opening[p] = make(chan struct{})
			started, done = append(started, p), append(done, s.opening[p])
		}
	}
	if len(started) > 0 {
		all := make(chan struct{})
		go func() {
			defer close(all)
			waiting.ForEach(s.Threads, len(started), func(i int) {
				defer close(done[i])
				started[i].TryOpen()
			})
		}()
		select {
		case <-all:
		case <-time.After(openPatience):
		}
	}
	for p, done := range s.opening {
		select {
		case <-done:
			delete(s.opening, p)
		default:
		}
	}
}
