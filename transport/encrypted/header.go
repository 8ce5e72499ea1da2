package encrypted

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strings"

	"filippo.io/age"

	"zodbrepl/incremental/repository"
)

// A stored file, with offsets:
//
//	  0  age-encryption.org/v1\n
//	 22  -> X25519 <share>\n
//	 76  <wrapped file key>\n
//	120  -> zodbrepl-1 <target id> <fingerprint>\n
//	200  <tag>\n                 our MAC of the bytes before it, and of the name
//	244  --- <age's MAC>\n
//	292  a nonce, then chunks of 64 KiB, each with an authenticator
//
// The tag covers the wrapped file key, and that key authenticates the rest. So writer.key can verify the header of a
// file that it cannot decrypt, and a forged header costs one HMAC: age never parses it.
const (
	bindingType = "zodbrepl-1"
	idDigits    = 32 // of a target id, and of a fingerprint

	bindingAt     = 120
	targetAt      = bindingAt + len("-> "+bindingType+" ")
	fingerprintAt = targetAt + idDigits + 1
	tagAt         = fingerprintAt + idDigits + 1
	headerSize    = 292

	nonceSize     = 16
	chunkSize     = 64 << 10
	chunkOverhead = 16
)

type digest = [sha256.Size]byte

func storedSize(plain int64) int64 {
	return headerSize + nonceSize + plain + chunkOverhead*max(1, (plain+chunkSize-1)/chunkSize)
}

// plainIn returns the number of plain bytes that so many stored bytes carry.
func plainIn(stored int64) int64 {
	const whole = chunkSize + chunkOverhead
	payload := max(0, stored-headerSize-nonceSize)
	return payload/whole*chunkSize + max(0, payload%whole-chunkOverhead)
}

// plainSize undoes storedSize. It returns 0 for a size that no whole file has.
func plainSize(stored int64) int64 {
	if plain := plainIn(stored); storedSize(plain) == stored {
		return plain
	}
	return 0
}

// binding is what a header states about its file. As an age.Recipient, it writes that header.
type binding struct {
	key                       *Key
	target, name, fingerprint string
}

// bind returns the binding of a new file. sum is ignored for metadata.
func (k *Key) bind(target, name string, sum digest) binding {
	b := binding{k, target, boundName(name), strings.Repeat("0", idDigits)}
	if !isMetadata(b.name) {
		b.fingerprint = b.fingerprintOf(sum)
	}
	return b
}

func (b binding) fingerprintOf(sum digest) string {
	return hex.EncodeToString(b.key.mac("content", b.target, b.name, string(sum[:]))[:idDigits/2])
}

// is reports whether a data file was stored with that sum.
func (b binding) is(sum digest) bool { return b.fingerprint == b.fingerprintOf(sum) }

// identity returns the identity that decrypts the file, or nil if the key does not have it.
func (b binding) identity() *age.X25519Identity {
	if isMetadata(b.name) {
		return b.key.metadata
	}
	return b.key.data
}

func (b binding) recipient() *age.X25519Recipient {
	if isMetadata(b.name) {
		return b.key.metadata.Recipient()
	}
	return b.key.dataTo
}

// Wrap implements age.Recipient.
func (b binding) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	stanzas, err := b.recipient().Wrap(fileKey)
	if err != nil {
		return nil, err
	}
	_, tag := b.tag(stanzas[0].Args[0], stanzas[0].Body)
	return append(stanzas, &age.Stanza{Type: bindingType, Args: []string{b.target, b.fingerprint}, Body: tag}), nil
}

// tag returns the header up to its tag, and the tag.
func (b binding) tag(share string, wrappedKey []byte) (before string, tag []byte) {
	before = fmt.Sprintf("%s-> X25519 %s\n%s\n-> %s %s %s\n", repository.EncryptedMagic, share,
		base64.RawStdEncoding.EncodeToString(wrappedKey), bindingType, b.target, b.fingerprint)
	return before, b.key.mac("file", before, b.name)
}

// authenticate returns the binding in a header. It is zero unless a holder of the key has written it for that name.
func (k *Key) authenticate(header []byte, name string) binding {
	if len(header) != headerSize || header[headerSize-1] != '\n' {
		return binding{}
	}
	before := string(header[:tagAt])
	for _, bound := range boundNames(name) {
		want := base64.RawStdEncoding.EncodeToString(k.mac("file", before, bound)) + "\n--- "
		if hmac.Equal(header[tagAt:][:len(want)], []byte(want)) {
			return binding{k, before[targetAt:][:idDigits], bound, before[fingerprintAt:][:idDigits]}
		}
	}
	return binding{}
}
