package verify

import (
	"fmt"
)

// Severity says how bad a problem is.
type Severity int8

const (
	// Note is harmless, but worth knowing.
	Note Severity = iota
	// Warning is something that is not as it should be and costs no record:
	// what a crash may leave, or what opening the log for writing repairs.
	Warning
	// Damage is bytes that are not what was written.
	Damage
)

// String returns "note", "warning" or "damage".
func (s Severity) String() string {
	switch s {
	case Note:
		return "note"
	case Warning:
		return "warning"
	case Damage:
		return "damage"
	}
	return fmt.Sprintf("Severity(%d)", int8(s))
}

// Problem is one thing that Verify found.
// [github.com/seglog/seglog.Problem] lists the kinds.
type Problem struct {
	Severity Severity
	Kind     string
	File     string // name, without its directory
	Position int64  // byte in File, -1 if it is about the whole file
	Offset   int64  // of the records concerned, as far as known, else -1
	Entry    int    // number of the index entry, from 0; -1 if there is none
	Length   int64  // bytes of a .log that cannot be used, else 0
	Detail   string // what is wrong there, in words
}

// String is the problem on one line:
//
//	00000000000000041022.log: position 786432, offset 41496: crc mismatch
func (p Problem) String() string { return p.File + ": " + p.Text() }

// Text is String without the name of the file.
func (p Problem) Text() string {
	switch {
	case p.Entry >= 0:
		return fmt.Sprintf("entry %d: %s", p.Entry, p.Detail)
	case p.Position < 0, p.Kind == "zero_tail": // says where by itself
		return p.Detail
	case p.Offset < 0:
		return fmt.Sprintf("position %d: %s", p.Position, p.Detail)
	}
	return fmt.Sprintf("position %d, offset %d: %s", p.Position, p.Offset, p.Detail)
}
