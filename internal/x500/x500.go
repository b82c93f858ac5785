// Package x500 writes the subject of a certificate as Java's X500Principal.getName does. That
// is the name which Kafka gives to the certificate's user.
package x500

import (
	"cmp"
	"encoding/asn1"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"
)

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// relativeNameSET is an RDN. The suffix makes package asn1 read a SET.
type relativeNameSET []attribute

// keywords are those of RFC 2253. Other attributes appear as an OID with the hex of their value.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// Name returns the RFC 2253 form of a name in DER, such as "CN=shop,DC=acme,DC=com".
func Name(der []byte) (string, error) {
	var rdns []relativeNameSET
	rest, err := asn1.Unmarshal(der, &rdns)
	if err != nil {
		return "", err
	}
	if len(rest) > 0 {
		return "", errors.New("trailing bytes after the name")
	}
	var parts []string
	for _, rdn := range slices.Backward(rdns) {
		var values []string
		for _, a := range rdn {
			values = append(values, a.String())
		}
		parts = append(parts, strings.Join(values, "+"))
	}
	return strings.Join(parts, ","), nil
}

func (a attribute) String() string {
	oid := a.Type.String()
	if keywords[oid] == "" || !isText(a.Value) {
		return cmp.Or(keywords[oid], oid) + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	return keywords[oid] + "=" + escape(asUTF8(a.Value.Bytes))
}

func isText(v asn1.RawValue) bool {
	return v.Class == asn1.ClassUniversal && !v.IsCompound && slices.Contains([]int{
		asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagT61String, asn1.TagIA5String, asn1.TagGeneralString, asn1.TagBMPString,
	}, v.Tag)
}

// asUTF8 decodes as Java 17 does, which takes every type of text for UTF-8. Each broken
// sequence becomes one U+FFFD.
func asUTF8(b []byte) string {
	var text strings.Builder
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		if r == utf8.RuneError && n == 1 {
			n = brokenLength(b)
		}
		text.WriteRune(r)
		b = b[n:]
	}
	return text.String()
}

// brokenLength returns how many bytes at the start of b could begin a character.
func brokenLength(b []byte) int {
	b = slices.Clone(b[:min(len(b), 3)])
	if b[0] == 0xed { // Java reads a surrogate to its end before it refuses it
		if b[0] = 0xee; utf8.Valid(b) {
			return 3
		}
	}
	n := 1
	for n < len(b) && !utf8.FullRune(b[:n+1]) {
		n++
	}
	return n
}

func escape(value string) string {
	const blanks = " \r"
	first, end := len(value)-len(strings.TrimLeft(value, blanks)), len(strings.TrimRight(value, blanks))
	var text strings.Builder
	for i, r := range value {
		switch {
		case r == 0:
			text.WriteString(`\00`)
			continue
		case i < first || i >= end || strings.ContainsRune(`,=+<>#;"\`, r):
			text.WriteByte('\\')
		}
		text.WriteRune(r)
	}
	return text.String()
}
