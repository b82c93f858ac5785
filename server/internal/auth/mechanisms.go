package auth

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"strings"

	"github.com/xdg-go/scram"

	"github.com/seglog/seglog/server/access"
)

// exchange takes a client's next message. It returns a login only once that is proven.
// Its errors go to the log, so they never quote a message, which might hold a password.
type exchange func(message string) (reply string, proven *login, err error)

// login is a user with the credential that the client must match.
type login struct {
	user       string
	known      bool
	stored     access.Mechanism
	credential access.Credential
}

var decoySecret = rand.Text()

// lookUp gives an unknown user a decoy, so that the login takes the usual steps and time.
func lookUp(users *access.Store, user string, mechanisms ...access.Mechanism) login {
	for _, m := range mechanisms {
		if c, ok := users.Policy().Users[user].Credentials[m]; ok {
			return login{user, true, m, c}
		}
	}
	m := mechanisms[0]
	salt := base32.StdEncoding.AppendEncode(nil, sum(hmac.New(sha256.New, []byte(decoySecret)), string(m)+user))
	key := make([]byte, m.Hash()().Size())
	return login{user, false, m, access.Credential{Salt: salt[:len(decoySecret)], Iterations: access.MinIterations, StoredKey: key, ServerKey: key}}
}

func sum(h hash.Hash, text string) []byte {
	h.Write([]byte(text))
	return h.Sum(nil)
}

func (l *login) conclude(reply string, matches bool, actAs string) (string, *login, error) {
	switch {
	case !l.known:
		return "", nil, fmt.Errorf("user %.100q is unknown, or has no password for this mechanism", l.user)
	case !matches:
		return "", nil, fmt.Errorf("wrong password for user %q", l.user)
	case actAs != "" && actAs != l.user:
		return "", nil, fmt.Errorf("user %q asked to act as another", l.user)
	}
	return reply, l, nil
}

var errMalformed = errors.New("the client's message is malformed")

// plain is RFC 4616.
func plain(users *access.Store) exchange {
	return func(message string) (string, *login, error) {
		fields := strings.SplitN(message, "\x00", 4)
		if len(fields) != 3 {
			return "", nil, errMalformed
		}
		// The clone lets go of the password.
		l := lookUp(users, strings.Clone(fields[1]), access.ScramSHA512, access.ScramSHA256)
		return l.conclude("", l.credential.Matches(l.stored, fields[2]), fields[0])
	}
}

// CheckPassword checks a password as the mechanism PLAIN does.
func CheckPassword(users *access.Store, user, password string) error {
	l := lookUp(users, user, access.ScramSHA512, access.ScramSHA256)
	_, _, err := l.conclude("", l.credential.Matches(l.stored, password), "")
	return err
}

// scramExchange is RFC 5802.
func scramExchange(users *access.Store, m access.Mechanism) exchange {
	var l login
	server, _ := scram.HashGeneratorFcn(m.Hash()).NewServer(func(user string) (scram.StoredCredentials, error) { // never fails
		l = lookUp(users, user, m)
		c := l.credential
		return scram.StoredCredentials{KeyFactors: scram.KeyFactors{Salt: string(c.Salt), Iters: c.Iterations}, StoredKey: c.StoredKey, ServerKey: c.ServerKey}, nil
	})
	talk := server.NewConversation()
	var first, challenge string
	return func(message string) (string, *login, error) {
		reply, err := talk.Step(message)
		switch {
		case first == "" && err != nil:
			return "", nil, errMalformed
		case first == "":
			first, challenge = message, reply
			return reply, nil, nil
		}
		matches := err == nil && talk.Valid()
		if !matches {
			reply, matches = l.proveDoubledNonce(first, challenge, message)
		}
		return l.conclude(reply, matches, talk.AuthzID())
	}
}

// proveDoubledNonce checks the last message of older versions of librdkafka, which repeat
// their own nonce before the agreed one. The SCRAM library refuses that. The proof still
// covers the server's nonce, so it cannot be replayed.
func (l *login) proveDoubledNonce(first, challenge, final string) (reply string, ok bool) {
	bare, plainHeader := strings.CutPrefix(first, "n,,")
	_, own, _ := strings.Cut(bare, ",r=")
	agreed, _, _ := strings.Cut(strings.TrimPrefix(challenge, "r="), ",")
	signed := "c=biws,r=" + own + agreed
	encoded, doubled := strings.CutPrefix(final, signed+",p=")
	key, err := base64.StdEncoding.DecodeString(encoded)
	h, c := l.stored.Hash(), l.credential
	if !plainHeader || !doubled || err != nil || len(key) != len(c.StoredKey) {
		return "", false
	}
	transcript := bare + "," + challenge + "," + signed
	subtle.XORBytes(key, key, sum(hmac.New(h, c.StoredKey), transcript))
	if !hmac.Equal(sum(h(), string(key)), c.StoredKey) {
		return "", false
	}
	return "v=" + base64.StdEncoding.EncodeToString(sum(hmac.New(h, c.ServerKey), transcript)), true
}
