package encrypted

import (
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"filippo.io/age"
	"filippo.io/age/plugin"
	"golang.org/x/crypto/chacha20poly1305"
)

// derive returns the header and the nonce of an age file, and the cipher of its chunks. It follows
// age-encryption.org/v1, but takes the three random values from a secret seed, which the age library cannot do.
func (b binding) derive(seed []byte) (head []byte, payload cipher.AEAD, err error) {
	fileKey, nonce := macOf(seed, "file key")[:16], macOf(seed, "nonce")[:nonceSize]
	ephemeral, err := ecdh.X25519().NewPrivateKey(macOf(seed, "ephemeral"))
	if err != nil {
		return nil, nil, err
	}
	recipient, err := publicKeyOf(b.recipient())
	if err != nil {
		return nil, nil, err
	}
	shared, err := ephemeral.ECDH(recipient)
	if err != nil {
		return nil, nil, err
	}
	share, encode := ephemeral.PublicKey().Bytes(), base64.RawStdEncoding.EncodeToString
	wrapKey, err := hkdf.Key(sha256.New, shared, slices.Concat(share, recipient.Bytes()),
		"age-encryption.org/v1/X25519", chacha20poly1305.KeySize)
	if err != nil {
		return nil, nil, err
	}
	wrap, err := chacha20poly1305.New(wrapKey)
	if err != nil {
		return nil, nil, err
	}
	before, tag := b.tag(encode(share), wrap.Seal(nil, make([]byte, wrap.NonceSize()), fileKey, nil))
	head = fmt.Appendf(nil, "%s%s\n---", before, encode(tag))
	macKey, err := hkdf.Key(sha256.New, fileKey, nil, "header", sha256.Size)
	if err != nil {
		return nil, nil, err
	}
	mac := hmac.New(sha256.New, macKey)
	mac.Write(head)
	payloadKey, err := hkdf.Key(sha256.New, fileKey, nonce, "payload", chacha20poly1305.KeySize)
	if err != nil {
		return nil, nil, err
	}
	payload, err = chacha20poly1305.New(payloadKey)
	return fmt.Appendf(head, " %s\n%s", encode(mac.Sum(nil)), nonce), payload, err
}

// publicKeyOf decodes the Bech32 of a recipient. The master cannot try to decrypt, so age confirms the result.
func publicKeyOf(r *age.X25519Recipient) (*ecdh.PublicKey, error) {
	const digits, checksum = "qpzry9x8gf2tvdw0s3jn54khce6mua7l", 6
	text := r.String()
	var point []byte
	value, bits := 0, 0
	for _, digit := range text[len("age1") : len(text)-checksum] {
		if value, bits = value&0xff<<5|strings.IndexRune(digits, digit), bits+5; bits >= 8 {
			bits -= 8
			point = append(point, byte(value>>bits))
		}
	}
	key, err := ecdh.X25519().NewPublicKey(point)
	if err != nil {
		return nil, err
	}
	if again, err := plugin.EncodeX25519Recipient(key); err != nil || again != text {
		return nil, errors.New("the recipient of the key cannot be decoded")
	}
	return key, nil
}
