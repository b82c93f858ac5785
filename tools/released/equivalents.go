package main

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/seglog/seglog/tools/internal/decls"
)

// equivalent is a row of .ci/equivalents: a shared helper whose source has changed since the release, but not its effect.
type equivalent struct{ dir, name, fingerprint string }

func readEquivalents(root, version string) (all []equivalent, _ error) {
	rows, err := readTable(root, "equivalents", 5)
	for _, row := range rows {
		if row[0] == version {
			all = append(all, equivalent{row[1], row[2], row[3]})
		}
	}
	return all, err
}

// withEquivalents returns today's declarations, and the release's form of each listed helper as if we still had it.
// The fingerprint is that of today's form, so that a row does not hide the next change.
func withEquivalents(current, old []decls.Decl, listed []equivalent) ([]decls.Decl, error) {
	all := slices.Clone(current)
	for _, e := range listed {
		isOther := func(d decls.Decl) bool { return !d.Shared || d.Dir != e.dir || !slices.Contains(d.Names, e.name) }
		sum := sha256.New()
		for _, d := range slices.DeleteFunc(slices.Clone(current), isOther) {
			sum.Write([]byte(d.Source))
		}
		if now := fmt.Sprintf("%.4x", sum.Sum(nil)); now != e.fingerprint {
			return nil, fmt.Errorf(".ci/equivalents: %s of %s has changed again; if its effect is still the same, write the fingerprint %s, or else remove the row", e.name, e.dir, now)
		}
		all = append(all, slices.DeleteFunc(slices.Clone(old), isOther)...)
	}
	return all, nil
}
