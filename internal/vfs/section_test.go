package vfs_test

import (
	"bytes"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/vfs"
)

func TestTheHeadGoesBeforeTheSection(t *testing.T) {
	content, path := bytes.Repeat([]byte("0123456"), 10_000), filepath.Join(t.TempDir(), "log")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	f, err := vfs.OS.OpenFile(path, os.O_RDONLY, 0)
	require.NoError(t, err)
	defer f.Close()
	section := vfs.OpenSection(f, 3, 50_000) // empty on a system without sendfile
	defer section.Close()

	alone := throughSocket(t, func(w io.Writer) {
		_, err := section.WriteTo(w)
		assert.NoError(t, err)
	})
	require.Equal(t, content[3:][:section.Len()], alone)

	large := bytes.Repeat([]byte("abc"), 4<<20) // more than a socket takes at once
	for _, through := range []func(*testing.T, func(io.Writer)) []byte{throughSocket, throughFile, throughMemory} {
		for _, head := range [][]byte{nil, []byte("head"), large} {
			for _, s := range []vfs.Section{section, {}} {
				got := through(t, func(w io.Writer) {
					n, err := vfs.WriteSection(w, head, s)
					assert.NoError(t, err)
					assert.EqualValues(t, s.Len(), n)
				})
				require.True(t, string(head)+string(content[3:][:s.Len()]) == string(got), "a head of %d and a section of %d bytes", len(head), s.Len())
			}
		}
	}
}

func throughSocket(t *testing.T, write func(io.Writer)) []byte {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	out, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	in, err := l.Accept()
	require.NoError(t, err)
	defer in.Close()
	go func() {
		defer out.Close()
		write(out)
	}()
	got, err := io.ReadAll(in)
	require.NoError(t, err)
	return got
}

func throughFile(t *testing.T, write func(io.Writer)) []byte {
	out, err := os.CreateTemp(t.TempDir(), "")
	require.NoError(t, err)
	write(out)
	require.NoError(t, out.Close())
	got, err := os.ReadFile(out.Name())
	require.NoError(t, err)
	return got
}

func throughMemory(_ *testing.T, write func(io.Writer)) []byte {
	var out bytes.Buffer
	write(&out)
	return out.Bytes()
}
