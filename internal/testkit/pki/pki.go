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
	// Path is the file that holds the authority's certificate.
	Path string

	tb   testing.TB
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// New creates a certificate authority. All authorities have the same name, so a TLS client offers its
// certificate to a server even if the server trusts a different authority.
func New(tb testing.TB) *Authority {
	a := &Authority{tb: tb, key: newKey(tb), cert: template("authority", 365*24*time.Hour)}
	a.cert.IsCA, a.cert.BasicConstraintsValid, a.cert.KeyUsage = true, true, x509.KeyUsageCertSign
	a.Path = a.sign(a.cert, a.key, nil)
	return a
}

// Issue returns the path of a file that holds a new key and its certificate. The certificate has the
// subject "CN=name,O=Acme" and is valid for localhost. A negative lifetime gives an expired
// certificate.
func (a *Authority) Issue(name string, lifetime time.Duration) string {
	return a.issue(template(name, lifetime))
}

// IssueFor is like Issue, but takes an arbitrary DER-encoded subject.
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

// Client returns a TLS client configuration that trusts the authority. The client presents the
// certificate at path, unless path is empty.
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
