package server

import (
	"cmp"
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/base/waiting"
)

const (
	// storeGrace is how long Shutdown lets requests wait for the remote store.
	storeGrace = time.Second
	// listWait is how long ListOffsets waits for the remote store. It is short, so that consumers
	// can start during an outage.
	listWait = 2 * time.Second
)

// openRemote sets s.store if acknowledgements wait for the Dir's remote store.
func (s *Server) openRemote() error {
	remote := s.dir.Hooks().RemoteOptions()
	if !remote.Sync {
		return nil
	}
	if s.opts.Sync == seglog.SyncNever {
		return &seglog.OptionError{Field: "Sync", Value: "SyncNever", Want: "SyncAlways for a Dir with Remote.Sync"}
	}
	s.store = waiting.NewLimit(remote.Timeout, seglog.ErrNotShipped)
	s.hasStandby = s.dir.Heartbeat().Interval > 0
	return nil
}

// endStoreWaits ends the requests that still wait for the remote store after storeGrace, unless
// stop is called before. Closing a coordinator ends the waits inside it.
func (s *Server) endStoreWaits() (stop func() bool) {
	if s.store == nil {
		return func() bool { return false }
	}
	s.store.EndAfter(storeGrace)
	return time.AfterFunc(storeGrace, func() {
		_ = s.closeCoordinators() // Shutdown gets the same results
	}).Stop
}

// awaitStore waits until the remote store has what a changing request has done. If that fails, it replaces each
// success in the response with the error.
func (c *conn) awaitStore(req kmsg.Request, resp kmsg.Response) {
	if c.store == nil || !c.kind.changes {
		return
	}
	if dryRun := field[bool](reflect.ValueOf(req).Elem(), "ValidateOnly"); dryRun != nil && *dryRun {
		return
	}
	results, _ := successes(reflect.ValueOf(resp).Elem(), nil, c.kind.repeated)
	if len(results) == 0 {
		return
	}
	ctx, release := c.store.Bound(context.Background())
	defer release()
	failed := c.dir.Ship(ctx)
	leavesOut := failed == nil && c.dir.RemoteStats().Err != nil
	for _, r := range results {
		err := failed
		if leavesOut && r.topic != nil && r.partition != nil { // Dir.Ship does not wait for an unreadable partition
			if log, absent := c.dir.Hooks().Partition(*r.topic, *r.partition); absent == nil {
				err = log.Ship(ctx)
			}
		}
		if err == nil {
			continue
		}
		*r.code = c.code(err)
		if r.message != nil {
			*r.message = messageOf(err)
		}
	}
}

// awaitCreated is awaitStore for the topics that a Metadata request has created, which are topics[i] for each i in
// `created`. A client asks again for a topic without a leader.
func (c *conn) awaitCreated(topics []kmsg.MetadataResponseTopic, created []int) {
	if c.store == nil || len(created) == 0 {
		return
	}
	ctx, release := c.store.Bound(context.Background())
	defer release()
	if c.dir.Ship(ctx) == nil {
		return
	}
	for _, i := range created {
		topics[i].ErrorCode = leaderNotAvailable
		topics[i].TopicID = [16]byte{}
		topics[i].Partitions = nil
	}
}

// result points to the fields of one entry in a response. All but code may be nil.
type result struct {
	code      *int16
	message   **string
	topic     *string
	partition *int32
}

// successes returns the entries of a response that report a success, at all levels. An entry is none if all the
// entries in it have failed. hasCodes says that v has any error code.
func successes(v reflect.Value, topic *string, repeated []int16) (results []result, hasCodes bool) {
	code := field[int16](v, "ErrorCode")
	if code != nil && *code != 0 && !slices.Contains(repeated, *code) {
		return nil, true
	}
	topic = cmp.Or(field[string](v, "Topic"), topic)
	for i := range v.NumField() {
		list := v.Field(i)
		if list.Kind() != reflect.Slice || list.Type().Elem().Kind() != reflect.Struct {
			continue
		}
		for j := range list.Len() {
			inner, has := successes(list.Index(j), topic, repeated)
			results = append(results, inner...)
			hasCodes = hasCodes || has
		}
	}
	if code != nil && (len(results) > 0 || !hasCodes) {
		results = append(results, result{code, field[*string](v, "ErrorMessage"), topic, field[int32](v, "Partition")})
	}
	return results, hasCodes || code != nil
}

// field returns nil unless the struct v has a field of that name and type.
func field[T any](v reflect.Value, name string) *T {
	f := v.FieldByName(name)
	if !f.IsValid() {
		return nil
	}
	p, _ := f.Addr().Interface().(*T)
	return p
}
