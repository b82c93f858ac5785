// Package pki makes certificates for tests.
package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Authority signs certificates.
type Authority struct {
	// Path is the file of its certificate.
	Path string

	tb   testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// New makes an authority. All have the same name, so clients offer any of their certificates.
func New(tb testing.TB) *Authority {
	a := &Authority{tb: tb, key: newKey(tb), cert: template("authority", 365*24*time.Hour)}
	a.cert.IsCA, a.cert.BasicConstraintsValid, a.cert.KeyUsage = true, true, x509.KeyUsageCertSign
	a.Path = a.sign(a.cert, a.key, nil)
	return a
}

// Issue returns a file with a key and its certificate for "CN=name,O=Acme" on loopback.
// A negative lifetime gives one that has expired.
func (a *Authority) Issue(name string, lifetime time.Duration) string {
	return a.issue(template(name, lifetime))
}

// IssueFor is Issue for any subject, in DER.
func (a *Authority) IssueFor(subject []byte) string {
	cert := template("", time.Hour)
	cert.RawSubject = subject
	return a.issue(cert)
}

func (a *Authority) issue(cert *x509.Certificate) string {
	key := newKey(a.tb)
	cert.DNSNames, cert.IPAddresses = []string{"localhost"}, []net.IP{net.IPv4(127, 0, 0, 1)}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(a.tb, err)
	return a.sign(cert, key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

// Client trusts the authority. It shows the certificate at path, unless that is empty.
func (a *Authority) Client(path string) *tls.Config {
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "localhost"}
	text, err := os.ReadFile(a.Path)
	require.NoError(a.tb, err)
	config.RootCAs.AppendCertsFromPEM(text)
	if path != "" {
		pair, err := tls.LoadX509KeyPair(path, path)
		require.NoError(a.tb, err)
		config.Certificates = []tls.Certificate{pair}
	}
	return config
}

func (a *Authority) sign(cert *x509.Certificate, key *ecdsa.PrivateKey, text []byte) string {
	der, err := x509.CreateCertificate(rand.Reader, cert, a.cert, key.Public(), a.key)
	require.NoError(a.tb, err)
	path := filepath.Join(a.tb.TempDir(), "cert.pem")
	require.NoError(a.tb, os.WriteFile(path, append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...), 0o600))
	return path
}

func template(name string, lifetime time.Duration) *x509.Certificate {
	return &x509.Certificate{
		Subject:   pkix.Name{CommonName: name, Organization: []string{"Acme"}},
		NotBefore: time.Now().Add(-24 * time.Hour), NotAfter: time.Now().Add(lifetime),
	}
}

func newKey(tb testing.TB) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(tb, err)
	return key
}
