package checkpoint

import (
	"crypto/sha256"
	"encoding/base64"
)

// A UUID is the id of a topic or a log directory. The zero value means "no id"; Kafka never assigns
// the zero id.
type UUID [16]byte

const uuidText = 22 // characters: 16 bytes in base64 without padding

// ParseUUID parses the 22-character form that String returns. It returns false for any other input,
// including padded base64. (Uuid.java also accepts padding and stray bits in the last character, but
// never writes either.)
func ParseUUID(s string) (id UUID, ok bool) {
	if len(s) != uuidText {
		return UUID{}, false
	}
	n, err := base64.RawURLEncoding.Strict().Decode(id[:], []byte(s))
	if err != nil || n != len(id) {
		return UUID{}, false
	}
	return id, true
}

// String returns the id in URL-safe base64, 22 characters, as Kafka prints it.
func (id UUID) String() string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// IsZero reports whether id is the zero value.
func (id UUID) IsZero() bool { return id == UUID{} }

// TopicIDFor returns the id that clients see for a topic that stores none.
func TopicIDFor(name string) UUID {
	sum := sha256.Sum256([]byte(name))
	return UUID(sum[:])
}
