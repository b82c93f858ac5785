package rewind_test

import (
	"maps"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/internal/vfs/crashfs"
)

// The backup is made before the directory is opened again, so some of the losses are recorded only in the log's own
// directory. The restored log has passed the groups' offsets when they are opened.
func TestNoGroupSkipsRecordsInABackupMadeAfterALoss(t *testing.T) {
	losses := maps.Clone(accidents)
	delete(losses, "flipped byte") // the log is still damaged, and its backup cannot be restored
	losses["TruncateTo elsewhere"] = func(w *world, at int64) {
		w.elsewhere(func(l *seglog.Log) { w.must(l.TruncateTo(at)) })
	}
	losses["TruncateTo elsewhere, damaged rewinds"] = func(w *world, at int64) {
		losses["TruncateTo elsewhere"](w, at)
		w.must(vfs.WriteFileAtomic(w.disk, debitPath+"/"+layout.RewoundName, []byte("version 1\n[{")))
	}
	for name, lose := range losses {
		t.Run(name, func(t *testing.T) {
			withoutAStore(t, func(w *world) {
				w.add("old", 5)
				testkit.Roll(w, w.log(debit))
				w.add("cut", 5)
				w.commit("client", 10)
				w.commit("behind", 3)
				w.setShareStart(10)
				synctest.Wait()
				w.kill()
				lose(w, 5)

				_, err := seglog.BackupTo(w.Context(), "data", w.store.Client(), seglog.BackupOptions{FS: w.disk})
				w.must(err)
				w.disk = crashfs.New(crashfs.Options{})
				w.restoreBackup()
				next := w.appendAlone(debitPath)
				w.start()
				w.log(debit)
				require.Equal(w, next, w.offset("client"))
				require.Equal(w, next, w.shareStart())
				require.EqualValues(w, 3, w.offset("behind"))

				w.commit("client", next+6)
				w.kill()
				w.start()
				w.log(debit)
				require.Equal(w, next+6, w.offset("client"), "the loss is applied only once")
			})
		})
	}
}
