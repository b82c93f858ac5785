package remote_test

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/internal/testkit"
	"github.com/seglog/seglog/internal/testkit/simstore"
	"github.com/seglog/seglog/logtest"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// header follows the comment of internal/store/backup, and uses none of seglog's code.
func header(version uint32, json string) []byte {
	var compressed bytes.Buffer
	z := gzip.NewWriter(&compressed)
	z.Write([]byte(json))
	z.Close()
	rest := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, version), uint32(compressed.Len()))
	rest = append(rest, compressed.Bytes()...)
	return append(binary.BigEndian.AppendUint32([]byte("seglogbk"), crc32.Checksum(rest, castagnoli)), rest...)
}

const historyID = `"history": "00112233445566778899aabbccddeeff"`

// handMade returns a history whose second entry has these changes, and a segment as its payload.
func handMade(changes string) *simstore.Store {
	store := simstore.New()
	store.Set("entries/00000000000000000001", header(2, `{`+historyID+`, "seq": 1, "claim": {"source": "/data", "directory": true}}`))
	entry := header(2, `{`+historyID+`, "seq": 2, "time": "2026-01-01T00:00:00Z", "point": true, "unknown": 1, "changes": `+changes+`}`)
	store.Set("entries/00000000000000000002", append(entry, oneBatch()...))
	return store
}

func oneBatch() []byte {
	disk := logtest.NewDisk(logtest.DiskOptions{})
	l, err := seglog.Open("log", seglog.Options{FS: disk.FS()})
	if err == nil {
		_, err = l.Append([]seglog.Record{{Timestamp: 1, Value: []byte("by hand")}}, nil)
	}
	if err != nil || l.Close() != nil {
		panic(err)
	}
	data, _ := disk.ReadFile("log/00000000000000000000.log")
	return data
}

func validChanges() string {
	batch := oneBatch()
	return fmt.Sprintf(`[{"path": "orders-0", "log": {"start": 0, "end": 1, "high_watermark": 1}, "splices": [{"name": "00000000000000000000.log",
		"from": 0, "to": 0, "extents": [{"at": 0, "size": %d, "crc": %d}]}]}]`, len(batch), crc32.Checksum(batch, castagnoli))
}

func TestStoreBuiltFromTheFormatDocumentationRestores(t *testing.T) {
	store := handMade(validChanges())
	disk := logtest.NewDisk(logtest.DiskOptions{})
	_, err := seglog.RestoreFrom(t.Context(), store.Client(), "copy", seglog.RestoreFromOptions{FS: disk.FS()})
	require.NoError(t, err)
	require.Equal(t, "by hand", string(viewAt(t, disk, "copy")["orders-0"].Records[0].Value))

	store.Set("entries/00000000000000000003", header(3, `{}`))
	_, err = seglog.RestoreFrom(t.Context(), store.Client(), "", seglog.RestoreFromOptions{DryRun: true})
	require.ErrorContains(t, err, "has version 3, and this seglog reads version 2")
}

// FuzzEntry runs a restore and a verification on an entry with arbitrary changes and a valid checksum.
func FuzzEntry(f *testing.F) {
	testkit.CapMemory(f)
	sound := validChanges()
	f.Add(sound)
	for _, change := range [][2]string{
		{"orders-0", "../outside"}, {"orders-0", "/outside"}, {"orders-0", "seglog.restoring"}, {"orders-0", "."},
		{"00000000000000000000.log", "../../outside"}, {"00000000000000000000.log", ".."},
		{`"at": 0`, `"at": -100`}, {`"at": 0`, `"object": "../x", "at": 0`}, {`"size": `, `"size": 9999999999999`},
		{`"from": 0`, `"from": 5`}, {`"to": 0`, `"to": -1`}, {`"start": 0`, `"start": -7`}, {`"end": 1`, `"end": 99`}, {`"log": {`, `"log": null, "x": {`},
	} {
		f.Add(strings.Replace(sound, change[0], change[1], 1))
	}
	f.Fuzz(func(t *testing.T, changes string) {
		store, disk := handMade(changes), logtest.NewDisk(logtest.DiskOptions{})
		_, _ = seglog.VerifyBackup(t.Context(), store.Client(), seglog.VerifyBackupOptions{})
		_, err := seglog.RestoreFrom(t.Context(), store.Client(), "parent/copy", seglog.RestoreFromOptions{FS: disk.FS()})
		if err == nil {
			names, err := disk.ReadDir("parent/copy")
			require.NoError(t, err)
			require.NotContains(t, names, "seglog.restoring")
		}
		for dir, only := range map[string]string{".": "parent", "parent": "copy"} {
			names, _ := disk.ReadDir(dir)
			require.Subset(t, []string{only}, names)
		}
	})
}
