package cat

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/logreader"
)

// decoders is what a run of cat needs to decode keys and values.
type decoders struct {
	sources map[string]*decoding.Source // by the name of their place
	// Only what is printed as JSON or searched is decoded.
	decodesKeys, decodesValues bool
	// undecoded is the first key or value that was printed as it is stored, if that is an error.
	undecoded error
	// unsearched counts the records that might have matched if they could be decoded.
	unsearched      int64
	firstUnsearched error

	failures, doubts causes
}

func (c *catter) prepareDecoders() {
	prints := func(verb byte) bool {
		return c.app.Out.JSON() || !c.app.Out.Raw() && slices.ContainsFunc(c.text.parts, func(p formatPart) bool { return p.verb == verb && p.form == "auto" })
	}
	c.sources = map[string]*decoding.Source{}
	c.decodesKeys = prints('k') || c.filter.searchesKeyJSON
	c.decodesValues = prints('v') || c.filter.value != nil || c.filter.schemaFile != ""
}

func (c *catter) decoderOf(t logdir.Target, log logreader.Reader) *decoding.Decoder {
	place := decoding.Beside(c.app, t, c.selection.Dirs)
	schemas := c.sources[place.Name]
	if schemas == nil {
		schemas = c.filter.schemas.Source(c.app.Context(), c.app, place)
		schemas.Patience = decoding.CommandPatience
		if c.follow && (c.group != nil || c.filter.searchesKeyJSON || c.filter.value != nil) {
			schemas.Patience = math.MaxInt64
		}
		schemas.OnRetry = func(err error) { c.app.Notef("warning: %v; trying again", err) }
		c.sources[place.Name] = schemas
	}
	d := schemas.Decoder(t.Topic)
	d.SetLog(log)
	return d
}

// matchKey decodes the key, and reports whether it matches or could not be searched.
func (s *source) matchKey(h *hit, control bool) bool {
	h.key = decoding.Stored
	h.unsearched = nil
	if s.decodesKeys && !control {
		h.key = s.decoder.Key(&h.Record)
	}
	if s.filter.wantsKey(h) {
		return true
	}
	h.unsearched = s.filter.unsearchedKey(h)
	return h.unsearched != nil
}

// matchValue is matchKey for the value. Call it second.
func (s *source) matchValue(h *hit, control bool) bool {
	h.value = decoding.Stored
	if s.decodesValues && control {
		h.value = s.decoder.Control(&h.Record)
	} else if s.decodesValues {
		h.value = s.decoder.Value(&h.Record)
	}
	if s.filter.wantsValue(h) {
		return true
	}
	h.unsearched = h.value.Unsearched(s.filter.value.Matches)
	return h.unsearched != nil
}

// skipUnsearched reports a record that could not be searched. A group stops at it.
func (s *source) skipUnsearched(h *hit) error {
	err := fmt.Errorf("offset %d of %s could not be searched: %v", h.Offset, s.Name(), h.unsearched)
	if s.group != nil {
		s.consumed = h.Offset
		return app.Hint(fmt.Errorf("%w; group %q stays at that record", err, s.groupName),
			"again when its schema is available; logtool offsets reset, to skip it; or --registry none, to search stored bytes")
	}
	s.unsearched++
	s.firstUnsearched = cmp.Or(s.firstUnsearched, err)
	if s.failures.isNew(h.unsearched.Error()) {
		s.app.Notef("warning: %v", err) // even with --quiet, because --follow has no end
	}
	return nil
}

// causes has those for which there was a warning.
type causes []string

// maxCauses limits the warnings of one kind.
const maxCauses = 10

func (c *causes) isNew(cause string) bool {
	if len(*c) >= maxCauses || slices.Contains(*c, cause) {
		return false
	}
	*c = append(*c, cause)
	return true
}

// warnOfPart reports a printed part that is in doubt or undecoded. The latter is an error if the user has said where
// the schema is.
func (s *source) warnOfPart(h *hit, side decoding.Side, p *decoding.Part) {
	if p == decoding.Stored {
		return
	}
	if caveat := p.Caveat(); caveat != "" && s.doubts.isNew(caveat) {
		s.app.Warnf("the %s at offset %d of %s, and any other like it: %s", side, h.Offset, s.Name(), caveat)
	}
	if p.Err == nil || s.undecoded != nil {
		return
	}
	what := "some keys or values cannot be decoded, and are shown and searched as they are stored"
	fails := s.filter.registry.Named()
	if errors.Is(p.Err, decoding.ErrMisfit) {
		what = "values that do not match the schema are shown undecoded"
		fails = true
	}
	err := fmt.Errorf("%s; the first is at offset %d of %s: %v", what, h.Offset, s.Name(), p.Err)
	if fails {
		s.undecoded = err
	}
	if (!fails || s.follow) && s.failures.isNew(what) {
		s.app.Warnf("%v", err)
	}
}

// decodeError returns the error with which a run ends, or nil.
func (d *decoders) decodeError() error {
	if d.unsearched == 0 {
		return d.undecoded
	}
	return fmt.Errorf("the search may have missed %s: %w", app.Plural(d.unsearched, "record", "records"), d.firstUnsearched)
}

// appendPart appends a key or a value. Only the form "auto" shows its JSON, or why it has none, and marks
// bytes that it has to print in another form.
func appendPart(dst, stored []byte, part *decoding.Part, form string) []byte {
	if form != "auto" {
		return appendBytes(dst, stored, form)
	}
	if part.Err != nil {
		dst = append(appendText(append(dst, app.UndecodedMark...), []byte(part.Err.Error())), "] "...)
		return appendBytes(dst, part.Or(stored), form)
	}
	shown := part.Or(stored)
	if bytes.IndexByte(part.JSON, 0x7f) >= 0 { // appendText would write \x7f, which is not JSON
		shown = bytes.ReplaceAll(part.JSON, []byte{0x7f}, []byte(`\u007f`))
	}
	switch rest := shown[safeLen(shown):]; {
	case len(rest) == 0 && shown != nil:
		return append(dst, shown...)
	case !utf8.Valid(rest):
		dst = append(dst, app.HexMark...)
	case part.JSON == nil && len(rest) > 0, bytes.ContainsAny(part.JSON, "\t\r\n"): // JSON has the other escapes too
		dst = append(dst, app.EscapedMark...)
	}
	return appendBytes(dst, shown, form)
}
