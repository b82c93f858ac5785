// Package brokerdir gives tests the directories in testdata/broker and changes their
// metadata, as a controller would.
package brokerdir

import (
	"archive/tar"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/seglog/seglog/internal/files/brokermeta"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// Clean is the name of the undamaged broker directory.
const Clean = "broker-directory-clean-stop"

// fixtures is testdata/broker. It is found from the directory in which the test begins, because a build with -trimpath
// does not record where its source is.
var fixtures = func() string {
	dir, _ := os.Getwd() // after an error, opening a fixture fails
	for {
		path := filepath.Join(dir, "testdata", "broker")
		if _, err := os.Stat(path); err == nil || dir == filepath.Dir(dir) {
			return path
		}
		dir = filepath.Dir(dir)
	}
}()

// Path returns the path of a file in testdata/broker.
func Path(name string) string { return filepath.Join(fixtures, name) }

// Unpack extracts the named broker directory from its archive into dir.
func Unpack(name, dir string) error {
	f, err := os.Open(Path(name + ".tar.gz"))
	if err != nil {
		return err
	}
	defer f.Close()
	plain, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for archive := tar.NewReader(plain); ; {
		h, err := archive.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		path := filepath.Join(dir, h.Name)
		data, err := io.ReadAll(archive)
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644)); err != nil {
			return err
		}
	}
}

// A Change builds the value of a KRaft metadata record.
type Change func(*brokermeta.Metadata) []byte

// Apply appends changes to the metadata log of dir.
func Apply(dir string, changes ...Change) error {
	m, err := brokermeta.Read(vfs.OS, dir)
	if err != nil {
		return err
	}
	b := record.NewBuilder(record.BuilderOptions{BaseOffset: m.End, LeaderEpoch: 1})
	for _, change := range changes {
		if err := b.Append(record.Record{Timestamp: 1, Value: change(m)}); err != nil {
			return err
		}
	}
	batch, err := b.Build()
	if err != nil {
		return err
	}
	f, err := os.OpenFile(filepath.Join(dir, brokermeta.DirName, layout.LogName(0)), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(batch)
	return errors.Join(err, f.Close())
}

// Raw returns a Change whose record value is the given bytes.
func Raw(value ...byte) Change { return func(*brokermeta.Metadata) []byte { return value } }

// SetTopic returns a Change that sets a topic config.
func SetTopic(topic, key, value string) Change { return setting(2, topic, key, value) }

// SetBroker returns a Change that sets a broker config for one node, or for all nodes if node is "".
func SetBroker(node, key, value string) Change { return setting(4, node, key, value) }

func setting(resource byte, texts ...string) Change {
	value := []byte{1, 4, 0, resource}
	for _, s := range texts {
		value = append(binary.AppendUvarint(value, uint64(len(s)+1)), s...)
	}
	return Raw(append(value, 0)...)
}

// Replicas assigns partition 0 of a topic to nodes.
func Replicas(topic string, nodes ...int32) Change {
	return func(m *brokermeta.Metadata) []byte {
		value := append([]byte{1, 5, 0, 0, 0, 0, 0}, m.Topics[topic].ID[:]...)
		value = append(value, 1, 2, byte(1+4*len(nodes)), byte(1+len(nodes)))
		for _, n := range nodes {
			value = binary.BigEndian.AppendUint32(value, uint32(n))
		}
		return value
	}
}
