package main

import (
	"context"
	"encoding/json"
	"errors"
	"net/rpc"
	"strings"
	"time"

	"github.com/seglog/seglog"
)

// replica is the follower's log, and a second log whose last record is the Request for it.
type replica struct {
	log, requests *seglog.Log
	has           Request
}

// follow runs until the leader refuses the follower.
func follow(ctx context.Context, address string) (err error) {
	r := replica{has: Request{Position: seglog.FromStart}}
	r.log, err = seglog.Open("follower-0", replicated)
	if err != nil {
		return err
	}
	defer r.log.Close()
	r.requests, err = seglog.Open("follower-requests", seglog.Options{SegmentBytes: 1 << 20})
	if err != nil {
		return err
	}
	defer r.requests.Close()
	if err := r.resume(ctx); err != nil {
		return err
	}
	for ; ; time.Sleep(50 * time.Millisecond) {
		if leader, err := rpc.Dial("tcp", address); err == nil {
			if err := r.copyFrom(leader); err != nil {
				return err
			}
		}
	}
}

// resume removes the batches that a crash has left without their revision.
func (r *replica) resume(ctx context.Context) error {
	own, err := r.log.Stats()
	if err != nil {
		return err
	}
	last := r.requests.Cursor(nil)
	defer last.Close()
	if !last.Last(ctx) {
		if own.End > 0 { // only a leader that began as a copy of this log accepts its revision
			r.has = Request{Position: own.End, Revision: r.log.Revision(own.End), LastChange: own.LastChange}
		}
		return last.Err()
	}
	if err := json.Unmarshal(last.Record().Value, &r.has); err != nil || r.has.Position == seglog.FromStart {
		return err
	}
	r.has.Incomplete = own.End < r.has.Position
	if r.has.Incomplete { // it copies the log again, unless the leader has lost records too
		return nil
	}
	return r.log.ForceTruncateTo(r.has.Position)
}

// copyFrom returns nil if the connection is lost, or the leader is stopping.
func (r *replica) copyFrom(leader *rpc.Client) error {
	defer leader.Close()
	for {
		var a Answer
		var refused rpc.ServerError
		err := leader.Call("Leader.Fetch", r.has, &a)
		if errors.As(err, &refused) && !strings.Contains(err.Error(), seglog.ErrClosed.Error()) { // rpc passes only the text
			return err
		} else if err != nil {
			return nil //nolint:nilerr // the caller connects again
		}
		if err := r.apply(a); err != nil {
			return err
		}
	}
}

func (r *replica) apply(a Answer) (err error) {
	if a.StartOver {
		if err = r.store(Request{Position: seglog.FromStart}); err == nil {
			err = r.log.TruncateFullyAndStartAt(a.From)
		}
	}
	if err == nil && len(a.Batches) > 0 {
		_, err = r.log.AppendReplicated(a.Batches, nil)
	}
	if err == nil && a.Next != r.has {
		err = r.store(a.Next)
	}
	if err != nil {
		return err
	}
	watermark, err := r.log.SetHighWatermark(max(a.HighWatermark, r.log.HighWatermark()))
	if start := min(a.Start, watermark); err == nil && start > r.log.Offsets().Start {
		err = r.log.DeleteBefore(start)
	}
	return err
}

func (r *replica) store(has Request) error {
	value, err := json.Marshal(has)
	if err != nil {
		return err
	}
	at, err := r.requests.Append([]seglog.Record{{Value: value}}, nil)
	r.has = has
	if err == nil && at.BaseOffset%1000 == 999 {
		err = r.requests.DeleteBefore(at.BaseOffset)
	}
	return err
}
