package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/rpc"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/seglog/seglog"
)

// Leader serves a log to one follower.
type Leader struct {
	log *seglog.Log

	fetched  sync.Cond // its lock guards follower
	follower Request   // of the last fetch
}

func lead(ctx context.Context, address string) error {
	log, err := seglog.Open("leader-0", replicated)
	if err != nil {
		return err
	}
	defer log.Close()
	leader := &Leader{log: log, fetched: sync.Cond{L: new(sync.Mutex)}}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err = errors.Join(err, rpc.Register(leader)); err != nil {
		return err
	}
	go rpc.Accept(listener)

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		if err := leader.execute(ctx, lines.Text()); err != nil {
			return err
		}
		fmt.Println("ok", lines.Text())
	}
	return errors.Join(lines.Err(), log.Close())
}

// execute returns when the follower has all records of the log, and no others.
func (l *Leader) execute(ctx context.Context, line string) (err error) {
	if key, value, _ := strings.Cut(line, " "); key == "erase" {
		_, err = l.log.Erase(ctx, &seglog.EraseOptions{Keys: [][]byte{[]byte(value)}})
	} else {
		_, err = l.log.Append([]seglog.Record{{Key: []byte(key), Value: []byte(value)}}, nil)
	}
	l.fetched.L.Lock()
	defer l.fetched.L.Unlock()
	for ; err == nil; l.fetched.Wait() {
		if l.follower.Position < l.log.Offsets().End {
			continue
		}
		if check, err := l.log.CheckPosition(l.follower.Position, l.follower.Revision); err != nil || check.Advice == seglog.GoOn {
			return err
		}
	}
	return err
}

// Fetch is the follower's remote call.
func (l *Leader) Fetch(has Request, a *Answer) error {
	at, err := l.log.CheckPosition(has.Position, has.Revision)
	if err != nil {
		return err
	}
	stats, err := l.log.Stats()
	if err != nil {
		return err
	}
	if lost := lostSince(has, at, stats); lost != nil { // the follower may have the only copy of acknowledged records
		return fmt.Errorf("the leader has lost records that the follower has: %w; see docs/library/replication.md", lost)
	}
	// After an erasure, an expired tombstone or retention, the follower copies the log again.
	a.From, a.StartOver = at.Offset, at.Advice != seglog.GoOn || at.Offset != has.Position || has.Incomplete
	if !a.StartOver {
		if err := l.acknowledge(has); err != nil {
			return err
		}
	}

	// The default isolation ends at the high watermark, which only the follower can raise.
	read, err := l.log.Read(a.From, 1<<20, &seglog.ReadOptions{Isolation: seglog.ReadLogEnd, Durable: true})
	if err != nil {
		return err
	}
	next, err := l.log.CheckPosition(read.NextOffset, at.Revision)
	if err != nil {
		return err
	} else if next.Advice != seglog.GoOn { // the log has changed during the read
		return l.Fetch(has, a)
	}
	a.Batches, a.Next = read.Batches, Request{Position: read.NextOffset, Revision: next.Revision, LastChange: stats.LastChange}
	a.Start, a.HighWatermark = read.Start, l.log.HighWatermark()
	if len(a.Batches) == 0 { // so that an idle follower does not ask without a pause
		wait, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		_ = l.log.WaitDurable(wait, a.From+1)
	}
	return nil
}

// lostSince returns why the log may lack records that nobody has meant to delete, or nil.
func lostSince(has Request, at seglog.PositionCheck, stats seglog.Stats) error {
	switch {
	case errors.Is(at.Cause, seglog.ErrTruncated), errors.Is(at.Cause, seglog.ErrRecreated):
		return at.Cause
	case has.Position != seglog.FromStart && stats.LastRepair > has.LastChange:
		// To CheckPosition, the result of a repair looks like that of retention or compaction.
		return errors.New("its log was repaired")
	}
	return nil
}

func (l *Leader) acknowledge(has Request) error {
	l.fetched.L.Lock()
	defer l.fetched.L.Unlock()
	defer l.fetched.Broadcast()
	l.follower = has
	_, err := l.log.SetHighWatermark(max(has.Position, l.log.HighWatermark()))
	return err
}
