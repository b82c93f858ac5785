package repair

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/base/waiting"
	"github.com/seglog/seglog/internal/vfs"
	"github.com/seglog/seglog/record"
)

// MendedBatch is a batch whose length field was wrong. No checksum covers that field, and the batch's
// checksum proves that the rest of the batch is intact.
type MendedBatch struct {
	File           string // name, without its directory
	Position, Size int64  // in bytes
}

// Byte positions that are the same in every batch format.
const (
	lengthPos = 8
	lengthEnd = 12
	magicPos  = 16
)

// checkLog checks the directory. If it finds batches whose only fault is a wrong length field, it
// checks again with those lengths corrected. All later reads also see the corrected lengths.
func (f *findings) checkLog() error {
	f.view = f.log.FS
	again := *f
	if err := f.checkOnce(); err != nil {
		return err
	}
	again.corrected = map[string][]MendedBatch{}
	for i := f.scope.first; i < f.scope.end; i++ {
		found, err := f.wrongLengths(i)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			again.corrected[f.name(i)] = found
		}
	}
	if len(again.corrected) == 0 {
		return nil
	}
	again.view, again.onProgress = correctedFS{f.log.FS, again.corrected}, nil
	err := again.checkOnce()
	again.damage, again.onProgress = max(f.damage, again.damage+len(again.corrected)), f.onProgress
	*f = again
	return err
}

func (f *findings) wrongLengths(i int) (found []MendedBatch, err error) {
	ranges := f.bad[f.dir.Bases[i]]
	if len(ranges) == 0 {
		return nil, nil
	}
	log, err := f.open(i)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	pos := int64(0)
	for n, bad := range ranges {
		if !slices.Contains([]string{"crc_mismatch", "bad_size", "bad_magic", "torn_tail"}, bad.kind) {
			continue
		}
		end := bad.end // if the length is too small, the rest of the batch is the next bad range
		if n+1 < len(ranges) && ranges[n+1].pos == end && ranges[n+1].kind != "read_error" {
			end = ranges[n+1].end
		}
		for pos = max(pos, bad.pos); pos < bad.end && f.ctx.Err() == nil; {
			size, stated, err := provenSize(io.NewSectionReader(log, pos, min(end-pos, math.MaxInt32)))
			if err != nil {
				return nil, err
			}
			// An append writes the length field last. Like Open, treat a batch whose length is still
			// zero as never appended.
			unfinished := stated == lengthEnd && bad.kind == "torn_tail" && !f.log.Foreign() && f.log.State.Clean == nil
			if size == 0 || unfinished {
				break
			}
			if size != stated {
				found = append(found, MendedBatch{f.name(i), pos, size})
			}
			pos += size
		}
	}
	return found, waiting.Err(f.ctx)
}

// provenSize returns the true size of the batch at the start of data: the size at which the checksum
// matches and the batch can be decoded. It returns 0 if there is no such size. The result `stated` is
// the size according to the length field.
func provenSize(data *io.SectionReader) (size, stated int64, err error) {
	in := bufio.NewReader(data)
	head, err := in.Peek(magicPos + 5)
	if err != nil || head[magicPos] > byte(record.MagicV2) {
		return 0, 0, unlessEOF(err)
	}
	stated = lengthEnd + int64(binary.BigEndian.Uint32(head[lengthPos:]))
	table, sumPos := crc32.IEEETable, lengthEnd
	if head[magicPos] == byte(record.MagicV2) {
		table, sumPos = crc32c.Table, magicPos+1
	}
	want, sum := ^binary.BigEndian.Uint32(head[sumPos:]), ^uint32(0)
	in.Discard(sumPos + 4)
	// A checksum matches by chance about once in 4 GiB. Many matches indicate crafted data, so limit
	// the number of tries.
	for size, tries := int64(sumPos+5), 3; tries > 0; size++ {
		b, err := in.ReadByte()
		if err != nil {
			return 0, 0, unlessEOF(err)
		}
		if sum = table[byte(sum)^b] ^ sum>>8; sum != want {
			continue
		}
		if whole, err := decodes(data, size); whole || err != nil {
			return size, stated, err
		}
		tries--
	}
	return 0, 0, nil
}

func unlessEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}

func decodes(data io.ReaderAt, size int64) (bool, error) {
	whole := make([]byte, size)
	if _, err := vfs.ReadFull(data, whole, 0); err != nil {
		return false, err
	}
	binary.BigEndian.PutUint32(whole[lengthPos:], uint32(size-lengthEnd))
	var it record.Iterator
	defer it.Close()
	b, err := record.Parse(whole)
	return err == nil && b.Verify(&it) == nil, nil
}

// correctedFS presents the log files of one directory with their batch lengths corrected.
type correctedFS struct {
	vfs.FS
	corrected map[string][]MendedBatch
}

func (m correctedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := m.FS.OpenFile(name, flag, perm)
	if batches := m.corrected[filepath.Base(name)]; err == nil && batches != nil {
		return correctedFile{f, batches}, nil
	}
	return f, err
}

type correctedFile struct {
	vfs.File
	batches []MendedBatch
}

func (f correctedFile) ReadAt(p []byte, from int64) (int, error) {
	n, err := f.File.ReadAt(p, from)
	i, _ := slices.BinarySearchFunc(f.batches, from, func(b MendedBatch, from int64) int { return cmp.Compare(b.Position+lengthEnd, from) })
	for _, b := range f.batches[i:] {
		at := b.Position + lengthPos - from
		if at >= int64(n) {
			break
		}
		length := binary.BigEndian.AppendUint32(nil, uint32(b.Size-lengthEnd))
		copy(p[max(at, 0):n], length[max(-at, 0):])
	}
	return n, err
}

// openAsFound opens a log file without correcting lengths, so that Repair saves removed bytes
// unchanged.
func (f *findings) openAsFound(i int) (vfs.File, error) {
	return f.log.FS.OpenFile(f.path(i), os.O_RDONLY, 0)
}

// keptOf returns the corrected batches that the repair keeps. It omits a batch that is removed because
// of another fault, such as a wrong offset.
func keptOf(corrected []MendedBatch, removed []DamagedRange) (kept []MendedBatch) {
	for _, b := range corrected {
		for len(removed) > 0 && removed[0].Position+removed[0].Length <= b.Position {
			removed = removed[1:]
		}
		if len(removed) == 0 || b.Position < removed[0].Position {
			kept = append(kept, b)
		}
	}
	return kept
}
