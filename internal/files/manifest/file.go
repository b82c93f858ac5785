package manifest

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/seglog/seglog/internal/base/crc32c"
	"github.com/seglog/seglog/internal/vfs"
)

const (
	header = "version 2\n"
	// header1 has the same length, so a file gets the new version in place.
	header1 = "version 1\n"
	// reserve is how many zero bytes follow the last line at least, so that a removal can be recorded on a
	// full disk. The file grows in steps of `block`.
	reserve, block = 1024, 4096
	// slack is how many outdated edits the file may have, beyond one for every two current ones.
	slack    = 192
	maxBytes = 1 << 30
	sumBytes = len(" 00000000\n")
)

// File keeps a Manifest in a file, to which it appends one line for each group of edits. Only the method
// Manifest is safe for concurrent use.
type File struct {
	FS   vfs.FS
	Path string
	// Durable is the number of the last change that is on disk, or 0 if the file does not have this manifest.
	Durable int64

	now     atomic.Pointer[Manifest]
	data    []byte // the valid lines
	edits   int    // how many they have
	written int    // the file has data[:written]
	used    int    // the file has only zeros after this position; 0 if it must be created
	owed    bool   // the next Flush must fsync
	unsure  bool   // the disk may lack lines that Read has found in the page cache
	exposed bool   // the last flush has put all lines into the file, even if it has then failed

	unlistedAt int64 // the Manifest.Number at the last Unlist that Read has found, or -1
}

// Manifest returns the current manifest. Its ID is 0 if there is none.
func (f *File) Manifest() *Manifest {
	if m := f.now.Load(); m != nil {
		return m
	}
	return new(Manifest)
}

// StoredID returns the manifest's id, or 0 if the manifest exists only in memory.
func (f *File) StoredID() int64 {
	if f.used == 0 {
		return 0
	}
	return f.Manifest().ID
}

// Adopt makes a reader's File have the manifest of one that was read later.
func (f *File) Adopt(later *File) { f.now.Store(later.Manifest()) }

// Read reads the lines before the first damaged one. A missing file has none. The argument `durable` is the
// number of a change that is known to have reached the disk.
func (f *File) Read(durable int64) error {
	data, err := vfs.ReadFile(f.FS, f.Path, maxBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	data = bytes.TrimRight(data, "\x00")
	m, text, valid := new(Manifest), string(data), 0
	var edits []Edit
	f.edits, f.unlistedAt = 0, -1
	if strings.HasPrefix(text, header) || strings.HasPrefix(text, header1) {
		valid = len(header)
		for line := range strings.Lines(text[valid:]) {
			if edits = parseLine(edits[:0], line, data[valid:valid+len(line)]); edits == nil {
				break
			}
			for _, e := range edits {
				if !m.apply(e) {
					m.ID = 0
				}
				if e.Op == opUnlist {
					f.unlistedAt = m.Number
				}
			}
			if cap(m.Segments) == 1 && f.edits < slack { // most further lines list a segment
				m.Segments = slices.Grow(m.Segments, (len(text)-valid)/max(len(line), 64))
			}
			valid, f.edits = valid+len(line), f.edits+len(edits)
		}
	}
	f.now.Store(m)
	f.data, f.written, f.used, f.Durable = data[:valid], valid, len(data), min(durable, m.Number)
	f.owed = m.Number > durable
	if f.owed { // the last writer's fsync may have failed, or not have begun
		f.written = 0
	}
	return nil
}

// AfterCrash makes the next Flush write and fsync the file again if an Unlist follows the last change. That edit
// has no number, so nothing shows that it is on disk, and its segments are about to change.
//
// Otherwise the next Flush that fsyncs writes the file again. A failed fsync of the last writer may have dropped
// lines, and that hole would hide all later ones after a power loss.
func (f *File) AfterCrash() {
	f.unsure = true
	f.owed = f.owed || f.unlistedAt == f.Manifest().Number
}

// parseLine appends the edits of a line, which it gets as text and as bytes. It returns nil for a damaged line.
func parseLine(edits []Edit, line string, data []byte) []Edit {
	var buf [sumBytes]byte
	body := len(line) - sumBytes
	if body <= 0 || string(appendSum(buf[:0], data[:body])) != line[body:] {
		return nil
	}
	for text := range strings.SplitSeq(line[:body], "; ") {
		op, args, _ := strings.Cut(text, " ")
		e := Edit{Op: Op(op)}
		for i := 0; args != "" && i < len(e.Args); i++ {
			var ok bool
			e.Args[i], args, ok = cutNumber(args)
			if !ok {
				return nil
			}
		}
		edits = append(edits, e.upgraded())
	}
	return edits
}

// upgraded translates the three edits that version 1 wrote as a "segment" without a next one.
func (e Edit) upgraded() Edit {
	switch a := e.Args; {
	case e.Op != opSegment || a[2] != 0:
		return e
	case a[1] == -1:
		return edit(opWriter, a[0], a[3])
	case a[1] == 0:
		return edit(opAborted, a[0], a[3], a[4])
	default:
		return edit(opTimes, a[0], a[1], a[3], a[4])
	}
}

// cutNumber parses the number before the first blank. An open parses eight for each segment, so it leaves only
// the unusual ones to strconv.
func cutNumber(text string) (n int64, rest string, ok bool) {
	digits := 0
	for ; digits < len(text) && text[digits]-'0' <= 9 && n < math.MaxInt64/10; digits++ {
		n = 10*n + int64(text[digits]-'0')
	}
	if digits == len(text) || digits > 0 && text[digits] == ' ' {
		return n, text[min(digits+1, len(text)):], true
	}
	number, rest, _ := strings.Cut(text, " ")
	n, err := strconv.ParseInt(number, 10, 64)
	return n, rest, err == nil
}

func appendSum(dst, body []byte) []byte {
	var sum [4]byte
	binary.BigEndian.PutUint32(sum[:], crc32c.Sum(body))
	return append(hex.AppendEncode(append(dst, ' '), sum[:]), '\n')
}

func appendLine(dst []byte, edits ...Edit) []byte {
	start := len(dst)
	for i, e := range edits {
		if i > 0 {
			dst = append(dst, "; "...)
		}
		args := e.Args[:]
		for len(args) > 0 && args[len(args)-1] == 0 {
			args = args[:len(args)-1]
		}
		dst = append(dst, e.Op...)
		for _, n := range args {
			dst = strconv.AppendInt(append(dst, ' '), n, 10)
		}
	}
	return appendSum(dst, dst[start:])
}

// Note applies edits in memory. The next Flush writes them, so that a crash leaves all or none. If the
// argument `durable` is true, that Flush also fsyncs the file.
func (f *File) Note(durable bool, edits ...Edit) {
	if len(edits) > 0 {
		f.now.Store(f.add(durable, edits))
	}
}

// add appends a line to f.data, and returns the manifest after it.
func (f *File) add(durable bool, edits []Edit) *Manifest {
	if edits[0].Op == opLog {
		f.data, f.edits, f.written, f.used, f.owed, f.Durable = []byte(header), 0, 0, 0, false, 0
	} else if bytes.HasPrefix(f.data, []byte(header1)) {
		copy(f.data, header)
		f.written = 0
	}
	f.data, f.edits, f.owed = appendLine(f.data, edits...), f.edits+len(edits), f.owed || durable
	return f.Manifest().With(edits...)
}

// Commit writes one line and fsyncs it. After an error the line is dropped, unless the file may have it. The error then
// matches vfs.ErrUnknownOutcome.
func (f *File) Commit(edits ...Edit) error {
	size, count, owed := len(f.data), f.edits, f.owed
	m := f.add(true, edits)
	err := f.flush(m)
	if err != nil && !f.exposed {
		f.data, f.edits, f.owed = f.data[:size], count, owed || f.used == 0
		return err
	}
	f.now.Store(m)
	return vfs.UnknownOutcome(err)
}

// IsOutdated reports whether a writer may have changed the file since Read. It reads only a few bytes.
func (f *File) IsOutdated() bool {
	file, err := f.FS.OpenFile(f.Path, os.O_RDONLY, 0)
	if err != nil {
		return true
	}
	defer file.Close()
	from := max(0, len(f.data)-sumBytes)
	var end [sumBytes + 1]byte
	n, _ := vfs.ReadFull(file, end[:], int64(from)) // a short read differs too
	return !bytes.Equal(bytes.TrimRight(end[:n], "\x00"), f.data[from:])
}

// Unwritten reports whether Flush has anything to do.
func (f *File) Unwritten() bool { return f.written < len(f.data) || f.owed }

// Flush writes the noted edits. After an error they stay in memory, and the next call writes them.
func (f *File) Flush() error { return f.flush(f.Manifest()) }

// flush writes f.data, whose lines give m.
func (f *File) flush(m *Manifest) error {
	f.exposed = false
	if !f.Unwritten() {
		return nil
	}
	if f.unsure && f.owed {
		f.written, f.unsure = 0, false
	}
	err := errReplace
	if long := f.edits > (len(m.Segments)+len(m.Times)+len(m.AbortedSums)+max(len(m.Changes), len(m.Cuts)))*3/2+len(m.Writers)+slack; !long && (f.used > 0 || !f.owed) {
		err = f.extend()
	}
	if err == errReplace {
		if err = f.replace(m); vfs.IsNoSpace(err) && f.used > 0 && f.extend() == nil {
			err = nil
		}
	}
	if err != nil {
		f.written = 0            // a failed fsync may have dropped any page
		if !vfs.IsNoSpace(err) { // or the length, or the name may lead to either file
			f.used, f.owed = 0, true
		}
		return err
	}
	f.written, f.used, f.owed, f.Durable = len(f.data), len(f.data), false, m.Number
	return nil
}

var errReplace = errors.New("the file cannot be changed in place")

// extend writes the new lines in place, which needs no free space.
func (f *File) extend() (err error) {
	flags := os.O_WRONLY
	if f.used == 0 {
		flags |= os.O_CREATE | os.O_EXCL
	}
	file, err := f.FS.OpenFile(f.Path, flags, 0o644)
	if err != nil {
		return errReplace
	}
	defer func() {
		if failed := file.Close(); err == nil {
			err = failed
		}
	}()
	info, err := file.Stat()
	if err != nil || info.Size() < int64(f.written) || vfs.Links(file, info) > 1 { // a copy of the directory may share the file
		return errReplace
	}
	f.used = max(f.used, len(f.data))
	if size := padded(f.used); info.Size() < int64(f.used+reserve) {
		_, _ = vfs.WriteFull(file, make([]byte, int64(size)-info.Size()), info.Size()) // the lines may still fit
	}
	lines := append(bytes.Clone(f.data[f.written:]), make([]byte, f.used-len(f.data))...)
	n, err := vfs.WriteFull(file, lines, int64(f.written))
	f.exposed = f.exposed || f.written+n >= len(f.data)
	if err != nil || !f.owed {
		return err
	}
	return file.Sync()
}

func padded(size int) int { return (size + reserve + block) / block * block }

// Encode returns the lines of a file without outdated edits.
func (m *Manifest) Encode() []byte {
	data := []byte(header)
	for _, e := range m.edits() {
		data = appendLine(data, e)
	}
	return data
}

// replace writes a new file without the outdated edits.
func (f *File) replace(m *Manifest) error {
	data := m.Encode()
	err := vfs.WriteFileAtomic(f.FS, f.Path, append(data, make([]byte, padded(len(data))-len(data))...))
	if err == nil {
		f.data, f.edits = data, bytes.Count(data, []byte("\n"))-1
	} else if errors.Is(err, vfs.ErrUnknownOutcome) { // the name may lead to either file
		f.used, f.owed, f.exposed = 0, true, true
	}
	return err
}
