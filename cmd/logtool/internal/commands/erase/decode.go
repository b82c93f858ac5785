package erase

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/seglog/seglog"
	"github.com/seglog/seglog/cmd/logtool/internal/app"
	"github.com/seglog/seglog/cmd/logtool/internal/decoding"
	"github.com/seglog/seglog/cmd/logtool/internal/logdir"
	"github.com/seglog/seglog/cmd/logtool/internal/schema"
	"github.com/seglog/seglog/cmd/logtool/internal/selection"
	"github.com/seglog/seglog/internal/engine/erasure"
	"github.com/seglog/seglog/internal/files/layout"
	"github.com/seglog/seglog/internal/store/tier"
	"github.com/seglog/seglog/record"
	"github.com/seglog/seglog/segment"
)

// This file finds the stored bytes of keys that have a schema, so that --key matches as it does in cat.

// keyDecoder searches one log.
type keyDecoder struct {
	*eraseOptions
	target  logdir.Target
	decoder *decoding.Decoder
	byText  map[string][]keyForm
	inHex   map[string]bool // the keys of --key-hex
	known   map[string]bool // the stored keys of the topic that have matched
	// hasKeys and hasSchema say what the records so far had.
	hasKeys, hasSchema bool
}

// scopeOf returns a name for the logs in which the same bytes mean the same key.
func scopeOf(t logdir.Target) string { return cmp.Or(t.Topic, t.Path) }

// decodeKeys fills o.decoded. It reads a whole log only if there is a registry.
func (o *eraseOptions) decodeKeys(ctx context.Context, s *selection.Selection) error {
	schemas, err := o.registry.Open(o.app)
	if err != nil {
		return err
	}
	byText, inHex := map[string][]keyForm{}, map[string]bool{}
	for _, f := range o.forms {
		if f.key.isHex {
			inHex[string(f.stored)] = true
		} else {
			byText[string(f.stored)] = append(byText[string(f.stored)], f)
		}
	}
	if len(byText) == 0 || schemas.Off() {
		return nil
	}
	o.decoded = map[string][]keyForm{}
	sources, known := map[string]*decoding.Source{}, map[string]map[string]bool{}
	err = s.Visit(ctx, func(t logdir.Target) error {
		if erasure.IsInternal(t.Topic) { // the erasure refuses it
			return nil
		}
		place := decoding.Beside(o.app, t, s.Dirs)
		if sources[place.Name] == nil {
			sources[place.Name] = schemas.Source(ctx, o.app, place)
			sources[place.Name].Patience = decoding.CommandPatience
		}
		source := sources[place.Name]
		if !source.MayDecode() {
			o.undecoded.AddIf(o.seemsToHaveSchema(ctx, t), scopeOf(t))
			return nil
		}
		if known[scopeOf(t)] == nil {
			known[scopeOf(t)] = map[string]bool{}
		}
		d := keyDecoder{eraseOptions: o, target: t, decoder: source.Decoder(t.Topic), byText: byText, inHex: inHex, known: known[scopeOf(t)]}
		err := d.search(ctx)
		o.undecoded.AddIf(!d.hasSchema && o.seemsToHaveSchema(ctx, t), scopeOf(t)) // they may belong to another registry
		return o.judge(t, err)
	})
	return cmp.Or(err, s.Failure("failed the checks, so nothing was erased"))
}

// seemsToHaveSchema looks at the first local record. It ignores errors, because the erasure reports them.
func (o *eraseOptions) seemsToHaveSchema(ctx context.Context, t logdir.Target) bool {
	log, err := o.openToRead(t)
	if err != nil {
		return false
	}
	defer log.Close()
	for r := range log.Records(ctx, log.Tiers().LocalStart, &seglog.IterOptions{Isolation: seglog.ReadLogEnd}) {
		_, _, framed := schema.CutHeader(decoding.Key.Framed(&r))
		return framed && len(r.Key) != decoding.NumberBytes
	}
	return false
}

func (d *keyDecoder) search(ctx context.Context) error {
	log, err := d.openToRead(d.target)
	if err != nil {
		return err
	}
	defer log.Close()
	d.decoder.SetLog(log)
	at, local := log.Offsets(), log.Tiers().LocalStart
	if err := d.searchLog(ctx, log, local, at.End); err != nil {
		return err
	}
	if d.hasSchema || !d.hasKeys { // other topics need no access to the store
		if err := d.searchLog(ctx, log, at.Start, local); err != nil {
			return err
		}
	}
	return d.searchFiles(at.Start)
}

func (d *keyDecoder) searchLog(ctx context.Context, log *seglog.Log, from, to int64) error {
	if from >= to {
		return nil
	}
	progress := d.app.Progress("decoding the keys of " + d.target.Path)
	defer progress.Clear()
	size, _ := log.Size() // only for the progress
	for r, err := range log.Records(ctx, from, &seglog.IterOptions{To: seglog.Before(to), Isolation: seglog.ReadLogEnd}) {
		if start := log.Offsets().Start; errors.Is(err, seglog.ErrOffsetOutOfRange) && start > from { // by a server's retention
			return d.searchLog(ctx, log, start, to)
		} else if err != nil {
			return err
		}
		if err := d.match(&r); err != nil {
			return app.Hint(fmt.Errorf("%w: the key at offset %d of %s cannot be compared: %w", seglog.ErrEraseRefused, r.Offset, d.target.Name(), err),
				"--registry URL; or, if it is a key to erase, add its bytes with --key-hex (cat prints them with --format '%k{hex}'); "+
					"or --registry none, with which --key matches no key with a schema, in any topic")
		}
		if r.Offset%1024 == 0 {
			progress.Update(int64(float64(size)*float64(r.Offset-from)/float64(to-from)), size)
		}
	}
	return nil
}

// searchFiles searches the records that the log does not return: those below its start, and those in other files.
func (d *keyDecoder) searchFiles(start int64) error {
	places, err := d.listings.FindPlaces(d.app.FS, d.target.Path, erasure.NameDeleted)
	if err != nil {
		return err
	}
	entries, err := d.app.FS.ReadDir(d.target.Path)
	for _, e := range entries {
		if f, _ := layout.ParseFile(e.Name()); f.Kind == layout.Log && f.State == layout.Live && f.Base < start {
			places.Files = append(places.Files, erasure.File{Path: filepath.Join(d.target.Path, f.Name), Base: f.Base})
		}
	}
	for _, file := range places.Files {
		if failed := d.searchFile(file); !errors.Is(failed, fs.ErrNotExist) && !errors.Is(failed, fs.ErrPermission) {
			err = cmp.Or(err, failed)
		}
	}
	return err
}

func (d *keyDecoder) searchFile(file erasure.File) error {
	f, err := d.app.FS.OpenFile(file.Path, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	var it record.Iterator
	defer it.Close()
	return tier.EachBatch(f, file.Base, segment.Unbounded.Upper, info.Size(), func(b record.Batch, _ int64, damage *segment.CorruptionError) error {
		if damage == nil && !b.IsControl() && it.Reset(b) == nil {
			for it.Next() {
				_ = d.match(it.Record()) // the schema of a deleted record may be gone too
			}
		}
		return nil
	})
}

// match notes the stored key of r if its JSON is a given key. A decoded string needs no quotes. It returns an error
// if the key might match, but cannot be decoded.
func (d *keyDecoder) match(r *record.Record) error {
	if r.Key == nil {
		return nil
	}
	d.hasKeys = true
	d.hasSchema = d.hasSchema || d.known[string(r.Key)]
	if d.known[string(r.Key)] || d.byText[string(r.Key)] != nil {
		return nil
	}
	part := d.decoder.Key(r)
	d.hasSchema = d.hasSchema || part.JSON != nil
	matched := map[*givenKey]bool{}
	for _, decoded := range append([][]byte{part.JSON}, part.Others...) {
		for _, f := range d.formsOf(decoded) {
			if !matched[f.key] {
				matched[f.key] = true
				f.key.isJSONString = f.key.isJSONString || (decoded[0] == '"' && bytes.Equal(f.stored, decoded))
				f.stored = append([]byte{}, r.Key...)
				d.decoded[scopeOf(d.target)] = append(d.decoded[scopeOf(d.target)], f)
			}
		}
	}
	if len(matched) > 0 {
		d.known[string(r.Key)] = true
		return nil
	}
	if d.inHex[string(r.Key)] { // it is erased, whatever it means
		return nil
	}
	return part.Unsearched(func(guess []byte) bool { return len(d.formsOf(guess)) > 0 })
}

func (d *keyDecoder) formsOf(decoded []byte) []keyForm {
	forms := d.byText[string(decoded)]
	var text string
	if len(decoded) > 0 && decoded[0] == '"' && json.Unmarshal(decoded, &text) == nil {
		return append(forms[:len(forms):len(forms)], d.byText[text]...)
	}
	return forms
}
