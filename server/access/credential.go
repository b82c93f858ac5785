package access

import (
	"bytes"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"strings"
	"unicode/utf8"
)

// Mechanism is a way to log in with SASL.
type Mechanism string

// The mechanisms. Plain has no credential of its own: it uses one of SCRAM.
const (
	Plain       Mechanism = "PLAIN"
	ScramSHA256 Mechanism = "SCRAM-SHA-256"
	ScramSHA512 Mechanism = "SCRAM-SHA-512"
)

// Kafka's bounds for Credential.Iterations. SetPassword uses the lower, as kafka-configs does.
const (
	MinIterations = 4096
	MaxIterations = 16384
)

const maxSecretBytes = 1024

// Hash returns the hash function of a SCRAM mechanism, or nil.
func (m Mechanism) Hash() func() hash.Hash {
	switch m {
	case ScramSHA256:
		return sha256.New
	case ScramSHA512:
		return sha512.New
	}
	return nil
}

// Credential is the salted hash of a password, as RFC 5802 defines it.
type Credential struct {
	Salt       []byte `json:"salt"`
	Iterations int    `json:"iterations"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
}

// NewCredential derives a credential from the salted password that an admin client sends.
func NewCredential(m Mechanism, salt []byte, iterations int, saltedPassword []byte) (Credential, error) {
	h := m.Hash()
	if h == nil || len(saltedPassword) != h().Size() {
		return Credential{}, invalid("salted password of %d bytes for %s", len(saltedPassword), m)
	}
	clientKey := sum(hmac.New(h, saltedPassword), []byte("Client Key"))
	c := Credential{bytes.Clone(salt), iterations, sum(h(), clientKey), sum(hmac.New(h, saltedPassword), []byte("Server Key"))}
	return c, c.check(m)
}

func sum(h hash.Hash, b []byte) []byte {
	h.Write(b)
	return h.Sum(nil)
}

// derive takes the password as it is. Kafka's clients apply no SASLprep either.
func derive(m Mechanism, password string, salt []byte, iterations int) (Credential, error) {
	salted, err := pbkdf2.Key(m.Hash(), password, salt, iterations, m.Hash()().Size())
	if err != nil {
		return Credential{}, err
	}
	return NewCredential(m, salt, iterations, salted)
}

// Matches reports whether the credential was made from this password.
func (c Credential) Matches(m Mechanism, password string) bool {
	if c.check(m) != nil {
		return false
	}
	other, err := derive(m, password, c.Salt, c.Iterations)
	return err == nil && hmac.Equal(c.StoredKey, other.StoredKey)
}

func (c Credential) check(m Mechanism) error {
	switch h := m.Hash(); {
	case h == nil:
		return invalid("mechanism %.100q: want %s or %s", m, ScramSHA256, ScramSHA512)
	case c.Iterations < MinIterations || c.Iterations > MaxIterations:
		return invalid("iterations %d: want %d to %d", c.Iterations, MinIterations, MaxIterations)
	case len(c.Salt) == 0 || len(c.Salt) > maxSecretBytes:
		return invalid("salt: want 1 to %d bytes", maxSecretBytes)
	case len(c.StoredKey) != h().Size() || len(c.ServerKey) != h().Size():
		return invalid("keys for %s: want %d bytes", m, h().Size())
	}
	return nil
}

// The salts of SetPassword have this form, and those of Kafka's clients do not.
const (
	saltAlphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
	saltLength   = 26
)

// FromSetPassword reports whether [Policy.SetPassword] has made the credential. All such credentials of a user are
// hashes of one password.
func (c Credential) FromSetPassword() bool {
	return len(c.Salt) == saltLength && len(bytes.Trim(c.Salt, saltAlphabet)) == 0
}

// SetPassword sets a user's password for all mechanisms. It adds a user who is new.
func (p *Policy) SetPassword(user, password string) (err error) {
	if password == "" || len(password) > maxSecretBytes || !utf8.ValidString(password) || strings.ContainsRune(password, 0) {
		return invalid("password: want 1 to %d bytes of UTF-8 without NUL", maxSecretBytes)
	}
	u := User{p.Users[user].Admin, map[Mechanism]Credential{}}
	for _, m := range []Mechanism{ScramSHA256, ScramSHA512} {
		u.Credentials[m], err = derive(m, password, []byte(rand.Text()[:saltLength]), MinIterations)
		if err != nil {
			return err
		}
	}
	p.Users[user] = u
	return nil
}
