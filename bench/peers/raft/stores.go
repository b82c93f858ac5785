//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"go.etcd.io/bbolt"

	"github.com/seglog/seglog/raftstore"
)

type store interface {
	raft.LogStore
	io.Closer
}

// stores has ours, the two peers, and the floor.
var stores = []struct {
	name string
	open func(dir string) (store, error)
}{
	{"raftstore", func(dir string) (store, error) { return raftstore.Open(dir, raftstore.Options{}) }},
	{"raft-wal", openWAL},
	{"raft-boltdb", func(dir string) (store, error) { // with its faster list of free pages
		return raftboltdb.New(raftboltdb.Options{
			Path: filepath.Join(dir, "raft.db"), BoltOptions: &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
		})
	}},
	{"plain file", openPlain},
}

// closingWAL also closes the database of raft-wal, which version 0.4.0 leaves open and locked.
type closingWAL struct {
	*wal.WAL
	meta *metadb.BoltMetaDB
}

func openWAL(dir string) (store, error) {
	meta := new(metadb.BoltMetaDB)
	w, err := wal.Open(dir, wal.WithMetaStore(meta), wal.WithLogger(hclog.NewNullLogger()))
	return closingWAL{w, meta}, err
}

func (w closingWAL) Close() error { return errors.Join(w.WAL.Close(), w.meta.Close()) }

// plain is the floor: entries of a fixed size in one preallocated file, with one pwrite and one fdatasync
// for each change, and one pread for each entry. It has no checksums, and frees no space.
type plain struct {
	*os.File
	first, last uint64
	buf         []byte
}

func openPlain(dir string) (store, error) {
	f, err := os.OpenFile(filepath.Join(dir, "entries"), os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	p, bounds := &plain{File: f, first: 1}, make([]byte, 16)
	if _, err := f.ReadAt(bounds, 0); err == nil {
		p.first, p.last = binary.BigEndian.Uint64(bounds), binary.BigEndian.Uint64(bounds[8:])
		return p, nil
	}
	return p, syscall.Fallocate(int(f.Fd()), 0, 0, 64<<20)
}

func (p *plain) write(b []byte, index uint64) error {
	_, err := p.WriteAt(b, int64(index*entryBytes))
	return errors.Join(err, syscall.Fdatasync(int(p.Fd())))
}

func (p *plain) writeBounds() error {
	return p.write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, p.first), p.last), 0)
}

func (p *plain) FirstIndex() (uint64, error)  { return p.first, nil }
func (p *plain) LastIndex() (uint64, error)   { return p.last, nil }
func (p *plain) StoreLog(log *raft.Log) error { return p.StoreLogs([]*raft.Log{log}) }
func (p *plain) Close() error                 { return errors.Join(p.writeBounds(), p.File.Close()) }

func (p *plain) StoreLogs(logs []*raft.Log) error {
	p.buf = p.buf[:0]
	for _, log := range logs {
		p.buf, p.last = append(p.buf, log.Data...), log.Index
	}
	return p.write(p.buf, logs[0].Index)
}

func (p *plain) GetLog(index uint64, log *raft.Log) error {
	*log = raft.Log{Index: index, Data: make([]byte, entryBytes)}
	_, err := p.ReadAt(log.Data, int64(index*entryBytes))
	return err
}

func (p *plain) DeleteRange(from, to uint64) error {
	if from == p.first {
		p.first = to + 1
	} else {
		p.last = from - 1
	}
	return p.writeBounds()
}
