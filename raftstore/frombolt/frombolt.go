// Package frombolt converts a store of hashicorp/raft-boltdb, version 1 or 2, to a raftstore.Store. It is
// a package of its own so that other programs do not link bbolt.
package frombolt

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/raftstore"
)

// The limits of one write. Reading an entry checks all entries that were written with it.
const batchEntries, batchBytes = 256, 64 << 10

// Result says what Migrate has copied.
type Result struct {
	// First and Last are the indexes of the copied entries, or 0 if there was none.
	First, Last uint64
	// Skipped counts the entries before a gap. Raft leaves a gap in raft-boltdb when it restores a
	// snapshot, and that snapshot replaces them.
	Skipped int
	// Values counts the keys of the stable store.
	Values int
}

// Migrate copies the entries and all values of the file at boltPath into a new store in dir. It does not
// change the file. The node must be stopped.
//
// The directory appears only when it is complete; after a crash or an error, call Migrate again. If dir
// exists, the error matches fs.ErrExist, so a program can call Migrate at each start. If neither exists,
// the error matches fs.ErrNotExist.
func Migrate(ctx context.Context, boltPath, dir string, opts raftstore.Options) (Result, error) {
	result, err := migrate(ctx, boltPath, filepath.Clean(dir), opts)
	if err != nil {
		return Result{}, fmt.Errorf("migrate %s to %s: %w", boltPath, dir, err)
	}
	return result, nil
}

func migrate(ctx context.Context, boltPath, dir string, opts raftstore.Options) (result Result, err error) {
	fsys := opts.FS
	if fsys == nil {
		fsys = seglog.OSFS()
	}
	if _, err := fsys.Stat(dir); err == nil {
		// The call that renamed the directory may have ended before its sync.
		if err := fsys.SyncDir(filepath.Dir(dir)); err != nil {
			return result, err
		}
		return result, fs.ErrExist
	} else if !errors.Is(err, fs.ErrNotExist) {
		return result, err
	}
	partial := dir + ".migrating"
	err = view(boltPath, func(logs, values *bbolt.Bucket) (err error) {
		store, err := raftstore.Open(partial, opts)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, store.Close()) }()
		if result, err = copyEntries(ctx, logs, store); err != nil {
			return err
		}
		return values.ForEach(func(key, value []byte) error {
			result.Values++
			return store.Set(key, value)
		})
	})
	if err != nil {
		return result, err
	}
	if err := fsys.Rename(partial, dir); err != nil {
		return result, err
	}
	return result, fsys.SyncDir(filepath.Dir(dir))
}

// view calls the function `read` with the two buckets of raft-boltdb. It turns the panic with which bbolt
// reports a damaged file into an error.
func view(path string, read func(logs, values *bbolt.Bucket) error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the file is damaged: %v", cause)
		}
	}()
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return fmt.Errorf("%w: the file is open for writing; stop the node first", seglog.ErrLocked)
	} else if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	return db.View(func(tx *bbolt.Tx) error {
		logs, values := tx.Bucket([]byte("logs")), tx.Bucket([]byte("conf"))
		if logs == nil || values == nil {
			return errors.New(`the file lacks the buckets "logs" and "conf" of raft-boltdb`)
		}
		return read(logs, values)
	})
}

func copyEntries(ctx context.Context, logs *bbolt.Bucket, store *raftstore.Store) (result Result, err error) {
	if result, err = lastRun(logs); err != nil {
		return result, err
	}
	// The node may have run on the file since an earlier attempt.
	if err := store.DeleteRange(0, 1<<64-1); err != nil || result.First == 0 {
		return result, err
	}
	var batch []*raft.Log
	var size int
	cursor, handle := logs.Cursor(), new(codec.MsgpackHandle)
	for key, value := cursor.Seek(binary.BigEndian.AppendUint64(nil, result.First)); key != nil; key, value = cursor.Next() {
		index, entry := binary.BigEndian.Uint64(key), new(raft.Log)
		if err := codec.NewDecoderBytes(value, handle).Decode(entry); err != nil {
			return result, fmt.Errorf("entry %d: %w", index, err)
		}
		if entry.Index != index {
			return result, fmt.Errorf("entry %d has the index %d", index, entry.Index)
		}
		batch, size = append(batch, entry), size+len(value)
		if len(batch) == batchEntries || size >= batchBytes || index == result.Last {
			if err := errors.Join(ctx.Err(), store.StoreLogs(batch)); err != nil {
				return result, err
			}
			batch, size = batch[:0], 0
		}
	}
	return result, nil
}

// lastRun finds the entries after the last gap.
func lastRun(logs *bbolt.Bucket) (result Result, err error) {
	err = logs.ForEach(func(key, _ []byte) error {
		if len(key) != 8 || binary.BigEndian.Uint64(key) <= result.Last {
			return fmt.Errorf("the key %x is not an index after %d", key, result.Last)
		}
		index := binary.BigEndian.Uint64(key)
		if result.First == 0 {
			result.First = index
		} else if index != result.Last+1 {
			result.Skipped, result.First = result.Skipped+int(result.Last-result.First+1), index
		}
		result.Last = index
		return nil
	})
	return result, err
}
