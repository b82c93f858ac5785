package cat

import (
	"errors"
	"fmt"
	"slices"

	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
)

// decoders is what a run of cat needs to decode keys and values.
type decoders struct {
	sources map[string]*decoding.Source // by the name of their place
	// Only what is printed as JSON or searched is decoded.
	decodesKeys, decodesValues bool
	// undecoded is the first key or value that could not be decoded, and misfit the first for which that is an error.
	undecoded, misfit error
}

func (c *catter) prepareDecoders() {
	prints := func(verb byte) bool {
		return c.app.Out.JSON() || !c.app.Out.Raw() && slices.ContainsFunc(c.text.parts, func(p formatPart) bool { return p.verb == verb && p.form == "auto" })
	}
	c.sources = map[string]*decoding.Source{}
	c.decodesKeys = prints('k') || len(c.filter.keys) > 0 || c.filter.key != nil
	c.decodesValues = prints('v') || c.filter.value != nil || c.filter.schemaFile != ""
}

func (c *catter) decoderOf(t logdir.Target) *decoding.Decoder {
	place := decoding.Beside(c.app, t, c.selection.Dirs)
	if c.sources[place.Name] == nil {
		c.sources[place.Name] = c.filter.schemas.Source(c.app.Context(), c.app, place)
	}
	return c.sources[place.Name].Decoder(t.Topic)
}

func (s *source) decodeKey(h *hit, control bool) {
	h.key = decoding.Part{}
	if s.decodesKeys && !control {
		h.key = s.decoder.Key(&h.Record)
		s.noteUndecoded(h, h.key.Err)
	}
}

func (s *source) decodeValue(h *hit, control bool) {
	h.value = decoding.Part{}
	if s.decodesValues && !control {
		h.value = s.decoder.Value(&h.Record)
		s.noteUndecoded(h, h.value.Err)
	}
}

// noteUndecoded makes a failure an error if the user has said where the schema is.
func (s *source) noteUndecoded(h *hit, err error) {
	switch {
	case err == nil || s.misfit != nil:
	case errors.Is(err, decoding.ErrMisfit):
		s.misfit = fmt.Errorf("values that do not match the schema are shown undecoded; the first is at offset %d of %s: %w", h.Offset, s.Name(), err)
	case s.undecoded == nil:
		s.undecoded = fmt.Errorf("some keys or values cannot be decoded, and are shown and searched as they are stored; the first is at offset %d of %s: %v", h.Offset, s.Name(), err)
		if s.filter.registry.Named() {
			s.misfit = s.undecoded
		}
	}
}

// appendPart appends a key or a value. Only the form "auto" shows its JSON, or why it has none.
func appendPart(dst, stored []byte, part decoding.Part, form string) []byte {
	if form != "auto" {
		return appendBytes(dst, stored, form)
	}
	if part.Err != nil {
		dst = append(appendText(append(dst, '['), []byte(part.Err.Error())), "] "...)
	}
	return appendBytes(dst, part.Or(stored), form)
}
