package interop

import (
	"encoding/asn1"
	"encoding/hex"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/seglog/seglog/internal/broker/x500"
)

func randomSubject(t *testing.T, random *rand.Rand) []byte {
	encode := func(value any) []byte {
		der, err := asn1.Marshal(value)
		require.NoError(t, err)
		return der
	}
	compound := func(tag int, content []byte) []byte {
		return encode(asn1.RawValue{Tag: tag, IsCompound: true, Bytes: content})
	}
	others := []asn1.ObjectIdentifier{{0, 9, 2342, 19200300, 100, 1, 25}, {0, 9, 2342, 19200300, 100, 1, 1}, {1, 2, 840, 113549, 1, 9, 1}, {2, 5, 4, 42}, {2, 5, 4, 46}, {2, 999, 1}}
	tags := []int{asn1.TagUTF8String, asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagIA5String, asn1.TagT61String, asn1.TagBMPString,
		asn1.TagNumericString, asn1.TagGeneralString, asn1.TagOctetString, 26, 28}
	pieces := append(strings.Split("shop|A| | |  |\r|\n|\t|\x00|\x7f|,|=|+|<|>|#|;|\"|\\|/|*|é|日本|😀|\ufffd", "|"),
		"\xe9", "\xa9", "\xe2\x82", "\xed", "\xa0", "\xf0\x9f", "\xf4", "\x90", "\xe0", "\xc0", "\xff")
	var name []byte
	for range 1 + random.IntN(4) {
		var rdn []byte // in any order, although DER wants it sorted
		for range max(1, random.IntN(5)-1) {
			oid := asn1.ObjectIdentifier{2, 5, 4, 3 + random.IntN(15)}
			if random.IntN(3) == 0 {
				oid = others[random.IntN(len(others))]
			}
			value := asn1.RawValue{Tag: tags[random.IntN(len(tags))]}
			for range random.IntN(7) {
				value.Bytes = append(value.Bytes, pieces[random.IntN(len(pieces))]...)
			}
			rdn = append(rdn, compound(asn1.TagSequence, append(encode(oid), encode(value)...))...)
		}
		name = append(name, compound(asn1.TagSet, rdn)...)
	}
	return compound(asn1.TagSequence, name)
}

func TestCertificatesNameTheSameUsersAsInKafka(t *testing.T) {
	random := rand.New(rand.NewPCG(2253, 1))
	var subjects, ours []string
	for range 20_000 {
		der := randomSubject(t, random)
		name, err := x500.Name(der)
		require.NoError(t, err)
		subjects, ours = append(subjects, hex.EncodeToString(der)), append(ours, name)
	}
	path := filepath.Join(t.TempDir(), "subjects")
	require.NoError(t, os.WriteFile(path, []byte(strings.Join(subjects, "\n")), 0o644))
	res := RunJava(t, "", "SubjectNames", path)
	require.Zero(t, res.Exit, res.Stderr)
	kafkas := strings.Fields(res.Stdout)
	require.Len(t, kafkas, len(ours))
	for i, line := range kafkas {
		name, err := hex.DecodeString(line)
		require.NoError(t, err)
		require.Equal(t, string(name), ours[i], subjects[i])
	}
}
