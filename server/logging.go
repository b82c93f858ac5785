package server

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"

	"github.com/seglog/seglog/internal/base/fault"
	"github.com/seglog/seglog/internal/broker/catalog"
	"github.com/seglog/seglog/internal/engine/condition"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/server/internal/limit"
)

// logLines limits the kinds of lines that clients cause again and again.
type logLines struct{ failures, invalid, groups limit.Lines }

// logRepeating logs a line, unless one about the same subject was logged recently. Subjects that differ
// only in numbers, such as offsets and partitions, are the same. Health does not report these lines: a client has
// caused them, or the part that has failed reports its own state.
func (s *Server) logRepeating(lines *limit.Lines, subject string, level slog.Level, message string, args ...any) {
	subject = strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, subject[:min(len(subject), maxMessage)])
	ok, skipped := lines.AllowAbout(subject)
	if skipped > 0 {
		args = append(args, "skipped_lines", skipped)
	}
	if ok {
		condition.Notice.Log(s.log, level, message, args...)
	}
}

// logFailure logs an error that is the server's fault. Clients retry after it.
func (s *Server) logFailure(err error) {
	subject := err.Error()
	if vfs.IsNoSpace(err) {
		subject = "the disk is full" // for every topic
	}
	s.logRepeating(&s.lines.failures, subject, slog.LevelError, "a request failed", "cause", err)
}

// logInvalid logs the refusal of the present request, since many clients show only the code.
func (c *conn) logInvalid(code int16, err error) {
	kind, reason := c.header.key.Name(), *messageOf(err)
	c.logRepeating(&c.lines.invalid, kind+c.clientName()+reason, slog.LevelWarn, "refused an invalid request",
		"kind", kind, "client", c.clientName(), "peer", c.socket.RemoteAddr().String(), "user", c.may.User(), "code", code, "reason", reason)
}

// clientName returns the client id of the latest request, short enough for a line of the log.
func (c *conn) clientName() string { return fmt.Sprintf("%.200s", c.clientID) }

// limitedHandler applies a limit to the logger of another package.
type limitedHandler struct {
	slog.Handler
	lines *limit.Lines
}

func (h limitedHandler) Handle(ctx context.Context, r slog.Record) error {
	ok, skipped := h.lines.Allow()
	if !ok {
		return nil
	}
	if skipped > 0 {
		r = r.Clone()
		r.Add("skipped_lines", skipped)
	}
	return h.Handler.Handle(ctx, r)
}

// warnOfHoles logs each topic that lacks a partition below its last one.
func (s *Server) warnOfHoles() {
	for _, t := range s.topics.All() {
		var missing []int32
		for n := int32(0); n < t.Partitions && !catalog.Internal(t.Name) && len(missing) < 100; n++ {
			if s.dir.Incarnation(t.Name, n).Serial == 0 {
				missing = append(missing, n)
			}
		}
		if missing != nil {
			exists := func() bool {
				now := s.topics.Named(t.Name)
				return now != nil && now.ID == t.ID
			}
			holes := condition.Condition{Cause: condition.MissingPartition, Subject: t.Name, Lasts: exists}
			holes.Raise(s.log, "a topic lacks the directories of some partitions",
				"topic", t.Name, "partitions", missing, "advice", s.adviceForHole(t.Name, missing[0]))
		}
	}
}

// adviceForHole says how a topic gets a partition back. An empty directory does not replace one that is lost.
func (s *Server) adviceForHole(topic string, n int32) string {
	const putBack = "stop the server, and put each directory back; or "
	path := filepath.Join(s.dir.Path(), fmt.Sprintf("%s-%d", topic, n))
	if slices.Contains(s.dir.LostPartitions(topic), n) {
		return putBack + "give up its records with " + fault.RepairCommand(path)
	}
	return putBack + "if it never had records, create it with mkdir " + fault.ShellWord(path)
}
