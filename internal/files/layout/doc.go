// Package layout builds and parses the names of all files and directories in a log directory. It does
// no I/O. docs/reference/format/directory-layout.md has the rules.
//
// A name that does not follow them exactly has the kind Unknown, and seglog must not read, move or remove that
// file or directory.
package layout
