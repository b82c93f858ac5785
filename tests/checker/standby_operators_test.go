package checker

import (
	"bytes"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// This file has the operators' commands, failing disks and lost entries of a schedule with standbys.

// restartWithLongTimeout restarts the writer with a timeout so long that a busy machine cannot cause a
// takeover.
func (c *cluster) restartWithLongTimeout(writer *member, standbys []*member) {
	for _, m := range append(standbys, writer) {
		c.stop(m, "TERM")
	}
	c.start(writer, "--standby-timeout", "6s")
	c.writer(standbys...)
	c.roles()
}

// afterCommand returns a fault that kills the writer as soon as the command has ended.
func afterCommand(command func(*world)) func(*cluster, *member, []*member) {
	return func(c *cluster, writer *member, standbys []*member) {
		c.restartWithLongTimeout(writer, standbys)
		command(c.w)
		c.end(writer, "KILL")
		c.writer(writer)
		c.w.auditValues()
		c.w.auditServer("the server after a command")
	}
}

func (w *world) rewriteLogs() {
	w.trim()
	w.run("reindex", w.anyPartition())
	w.run("pack", w.path("ledger-1"), "--codec", "lz4")
	w.run("compact", w.path("compacted-0"))
	w.eraseRecords()
}

// changeCopy tries to change a standby's directory.
func (c *cluster) changeCopy(writer *member, standbys []*member) {
	c.restartWithLongTimeout(writer, standbys)
	dir := standbys[0].dir
	for command, args := range map[string][]any{
		"append":        {filepath.Join(dir, "plain-0")},
		"topics delete": {dir, plain, "--yes"},
		"users grant":   {filepath.Join(dir, "users.json"), "shop", "--read", plain},
		"promote":       {dir, "--keep-tiered"},
	} {
		if c.w.try("line\n", command, args...).status == 0 {
			c.w.found.add(wrongBehavior, "%s has changed the directory of a running standby", command)
		}
	}
	c.stop(writer, "TERM")
	c.writer(writer)
}

// failDisk returns a fault after which the running writer must give up its role, and return as a standby.
func failDisk(fail func(w *world) error) func(*cluster, *member, []*member) {
	return func(c *cluster, writer *member, standbys []*member) {
		// The writer pauses for three timeouts. On a busy machine, the checker's own are too short to check a copy.
		c.restartWithLongTimeout(writer, standbys)
		c.w.must(fail(c.w))
		c.writer(writer)
		c.w.auditServer("the successor of a failed disk")
		c.roles()
		c.stop(writer, "TERM") // it starts again with the usual timeout
	}
}

func (w *world) loseOpenPartition() error {
	return os.Rename(w.path(oneOf(w.random, "plain-0", "ledger-1", "tiered-0")), w.newPath("failed"))
}

func (w *world) zeroSettings() error {
	return os.WriteFile(w.path(oneOf(w.random, "seglog.server", "seglog.topics")), make([]byte, 100), 0o644)
}

// loseEntries removes the newest entries, and the snapshots that include them.
func (s *store) loseEntries(n int) {
	entries := s.keys("/entries/")
	first := path.Base(entries[len(entries)-n])
	for _, key := range append(entries, s.keys("/snapshots/")...) {
		if path.Base(key) >= first {
			s.remove(key)
		}
	}
}

// rollBackStore requires that the standbys keep their copies until the writer has shipped the lost entries again.
func (c *cluster) rollBackStore(writer *member, standbys []*member) {
	c.restartWithLongTimeout(writer, standbys)
	for range 3 {
		c.w.progress(producer, keyed)
	}
	c.stop(writer, "USR1")
	say := func(text string) {
		for _, m := range standbys {
			c.w.await(m.name+" says: "+text, func() bool { return strings.Contains(m.unhealthy(), text) })
			c.end(m, "KILL")
		}
	}
	say("stopped without a takeover")
	c.w.store.loseEntries(3)
	for _, m := range standbys {
		c.start(m)
	}
	say("logtool promote")
	c.start(writer)
	c.writer(standbys...)
	writer, _ = c.roles()
	c.replace(writer)
	c.w.auditServer("the server after a store rollback")
}

// promoteCopy continues from a standby's copy after the directory and the store's newest entry are lost.
func (w *world) promoteCopy() {
	w.stop()
	at := time.Now()
	w.must(os.RemoveAll(w.server.dir))
	w.server.launch("--remote", storeURL, "--sync", "remote", "--standby")
	w.await("the copy is complete", func() bool {
		position, _ := os.ReadFile(w.path("seglog.remote.position"))
		return bytes.Contains(position, []byte(`"copied"`))
	})
	w.server.end(oneOf(w.random, syscall.SIGKILL, syscall.SIGTERM))
	w.store.loseEntries(1)
	if w.tryStart() {
		w.abandon(wrongBehavior, "--restore has rolled back a standby's copy")
	}
	w.run("promote", w.server.dir, "--keep-tiered")
	w.startAfterLoss(at)
}
