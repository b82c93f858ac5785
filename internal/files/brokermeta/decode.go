package brokermeta

import (
	"errors"

	"github.com/seglog/seglog/internal/base/wire"
)

var errShort = errors.New("the record ends before its last field")

// newReader returns a reader for the value of a metadata record, or for one of its tagged fields.
func newReader(b []byte) *wire.Reader {
	r := wire.NewReader("metadata record", b, func(_, _ string, _ int, _ string) error { return errShort })
	r.Flexible = true
	return &r
}

// array reads an array with the function `element`. It returns nil if the array is null or empty.
func array[T any](d *wire.Reader, field string, element func(field string) T) (all []T) {
	for n := d.Length(field, 4); n > 0 && d.Err == nil; n-- {
		all = append(all, element(field))
	}
	return all
}
