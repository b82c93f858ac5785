// Package x500 formats the subject of a certificate as Java's X500Principal.getName does. Kafka uses
// that string as the principal name of a client that authenticates with the certificate.
package x500

import (
	"cmp"
	"crypto/x509/pkix"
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

// relativeNameSET is a relative distinguished name (RDN). The suffix SET in the type's name makes
// package asn1 decode it as an ASN.1 SET.
type relativeNameSET []attribute

// keywords maps OIDs to the attribute keywords of RFC 2253. Any other attribute is printed as its OID
// and its value in hex.
var keywords = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// Name converts a DER-encoded distinguished name to RFC 2253 form, such as "CN=shop,DC=acme,DC=com".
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

// asUTF8 decodes b as Java 17 does, which treats every ASN.1 string type as UTF-8. Each invalid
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

// brokenLength returns the length of the invalid UTF-8 sequence at the start of b: the longest prefix
// that could begin a valid character, and at least 1.
func brokenLength(b []byte) int {
	b = slices.Clone(b[:min(len(b), 3)])
	if b[0] == 0xed { // Java consumes a whole encoded surrogate before rejecting it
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

// Names returns a subject as Java writes it, and as Go does. Users files have names in both forms. A
// form is empty if the subject cannot be parsed.
func Names(der []byte) (java, golang string) {
	var subject pkix.RDNSequence
	if _, err := asn1.Unmarshal(der, &subject); err == nil {
		golang = subject.String()
	}
	java, err := Name(der)
	if err != nil {
		return "", golang
	}
	return java, golang
}
