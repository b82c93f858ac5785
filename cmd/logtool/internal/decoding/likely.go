package decoding

import (
	"errors"
	"strings"
	"time"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/record"
)

// This file tells a registry's header from other data. Each big-endian 64-bit number from 2^24 to 2^55 looks like
// a header and three bytes, and those often decode.

const (
	// NumberBytes is the size of a 64-bit number.
	NumberBytes = 8
	// maxNumbersBytes is the size of three, as in the key of a session window in Kafka Streams.
	maxNumbersBytes = 3 * NumberBytes

	// These limit the sample at each end of a log.
	sampleRecords = 100
	sampleBytes   = 1 << 20
)

// mayBeNumbers reports whether b has the size of a few numbers, or of a UUID.
func mayBeNumbers(b []byte) bool {
	return len(b) >= NumberBytes && len(b) <= maxNumbersBytes && len(b)%4 == 0
}

func isUnknown(err error) bool {
	return errors.Is(err, schema.ErrUnknown) || errors.Is(err, schema.ErrNotAsked)
}

// evidence is what is known about the keys or the values of a topic.
type evidence struct {
	// proven means that they have a subject, or that one of them certainly has a header.
	proven bool

	subjectAsked time.Time
	subjectErr   error

	unsampled logreader.Reader // may be nil
	// fits and misfits count the sampled data that may be numbers, by its size.
	fits, misfits [maxNumbersBytes + 1]int
}

// refutes reports whether the sample shows that data of this size has no header.
func (e *evidence) refutes(b []byte) bool {
	if len(b) == NumberBytes {
		return e.misfits[len(b)] > 0
	}
	return mayBeNumbers(b) && e.misfits[len(b)] > e.fits[len(b)]
}

// likely reports whether b begins with a header. p is the result of assuming so.
func (f *framed) likely(b []byte, p Part) bool {
	f.note(b, p)
	if f.proven {
		return true
	}
	named := f.source.schemas.named()
	switch {
	case b[0] != 0: // many other formats begin with the byte 1
	case !mayBeNumbers(b) && (named || !isUnknown(p.Err)):
		return true
	case named && f.side == Value && len(b) != NumberBytes:
		return true
	}
	f.askForSubject()
	f.sample()
	switch {
	case f.proven:
		return true
	case f.refutes(b):
		return false
	case f.source.isUnavailable(p.Err), p.Err != nil && f.subjectErr != nil: // a failure proves nothing
		return true
	case p.Err != nil:
		return false
	case named && f.side == Value, p.Name != "" && strings.HasSuffix(p.Schema.Subject, p.Name): // RecordNameStrategy
		return true
	case len(b) == NumberBytes:
		return named && p.Name != "" && !strings.HasSuffix(p.Schema.Subject, "-value")
	}
	return p.Loss == "" && !p.Schema.FitsAnyBytes()
}

// note sets proven if chance cannot explain a result.
func (f *framed) note(b []byte, p Part) {
	if !f.proven && p.Schema != nil {
		f.proven = p.Schema.Under(f.subject) || p.Schema.GUID != "" || p.Err == nil && !mayBeNumbers(b)
	}
}

func (f *framed) askForSubject() {
	if time.Since(f.subjectAsked) > schema.RetryAfter {
		f.proven, f.subjectErr = f.source.hasSubject(f.subject)
		f.subjectAsked = time.Now()
	}
}

// sample reads the first and the last records of the log, so that a record looks the same alone and in a list.
func (f *framed) sample() {
	log := f.unsampled
	if log == nil {
		return
	}
	f.unsampled = nil
	at := log.Offsets()
	next := f.sampleFrom(log, at.Start, at.End)
	f.sampleFrom(log, max(next, at.End-sampleRecords), at.End)
}

// sampleFrom returns the offset that it has reached. It leaves errors to the reader of those records.
func (f *framed) sampleFrom(log logreader.Reader, from, to int64) (next int64) {
	if from >= to || f.proven {
		return to
	}
	var it record.Iterator
	defer it.Close()
	var records, size int
	for b, err := range log.Batches(f.source.ctx, from, &seglog.IterOptions{To: seglog.Before(to), Isolation: seglog.ReadUncommitted}) {
		if err != nil || size > sampleBytes {
			return from
		}
		size += b.Size()
		for r, err := range b.Records(&it) {
			if err != nil || f.proven || records == sampleRecords {
				return from
			}
			if r.Offset >= from && !b.IsControl() {
				f.count(f.side.Framed(r))
				records++
				from = r.Offset + 1
			}
		}
	}
	return to
}

func (f *framed) count(b []byte) {
	p := f.read(b)
	f.note(b, p)
	switch {
	case !mayBeNumbers(b):
	case p.JSON != nil:
		f.fits[len(b)]++
	case !f.source.isUnavailable(p.Err):
		f.misfits[len(b)]++
	}
}
