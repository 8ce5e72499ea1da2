package encrypted

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"

	"filippo.io/age"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// Key is the content of writer.key or recovery.key. Several goroutines may use it at once.
type Key struct {
	metadata *age.X25519Identity
	data     *age.X25519Identity // nil in writer.key
	dataTo   *age.X25519Recipient
	secret   *[sha256.Size]byte // for mac; a pointer, so that fmt shows only its address in a struct that holds a Key
	purpose  string
}

func newKey(metadata, data *age.X25519Identity, dataTo *age.X25519Recipient) *Key {
	secret := macOf([]byte("zodbrepl encrypted 1"), metadata.String(), dataTo.String())
	return &Key{metadata: metadata, data: data, dataTo: dataTo, secret: (*[sha256.Size]byte)(secret)}
}

// mac authenticates fields. The first one names the purpose.
func (k *Key) mac(fields ...string) []byte { return macOf(k.secret[:], fields...) }

func macOf(secret []byte, fields ...string) []byte {
	h := hmac.New(sha256.New, secret)
	for _, field := range fields {
		h.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(field))), field...))
	}
	return h.Sum(nil)
}

// ID returns 16 hexadecimal digits that a writer.key and its recovery.key have in common. They are no secret.
func (k *Key) ID() string { return hex.EncodeToString(k.mac("id")[:8]) }

// CanRecover reports whether the key decrypts transactions and blobs.
func (k *Key) CanRecover() bool { return k.data != nil }

// Format prints only the ID, whatever the verb is.
func (k Key) Format(f fmt.State, _ rune) { fmt.Fprint(f, "key ", k.ID()) }

// Seal returns an age file that only recovery.key decrypts. It is bound to no name: store it inside a metadata file.
func (k *Key) Seal(plain []byte) ([]byte, error) { return encrypt(plain, k.dataTo) }

// Unseal undoes Seal. The error is backend.ErrSealed with writer.key, and fault.Corrupt for damage.
func (k *Key) Unseal(sealed []byte) ([]byte, error) {
	if !k.CanRecover() {
		return nil, new(backend.SealedError)
	}
	if len(sealed) > bindingAt && bytes.HasPrefix(sealed[bindingAt:], []byte("--- ")) { // one stanza
		if r, err := age.Decrypt(bytes.NewReader(sealed), k.data); err == nil {
			plain := bytes.NewBuffer(make([]byte, 0, len(sealed)+bytes.MinRead))
			if _, err := plain.ReadFrom(r); err == nil {
				return plain.Bytes(), nil
			}
		}
	}
	return nil, fault.New(fault.Corrupt, "the encrypted transactions are damaged")
}

func encrypt(plain []byte, to age.Recipient) ([]byte, error) {
	size := int64(len(plain))
	stored := bytes.NewBuffer(make([]byte, 0, storedSize(size)))
	err := encryptTo(stored, bytes.NewReader(plain), size, to)
	return stored.Bytes(), err
}

// encryptTo encrypts plain, which must have size bytes. Each call takes a new file key.
func encryptTo(stored io.Writer, plain io.Reader, size int64, to age.Recipient) error {
	w, err := age.Encrypt(stored, to)
	if err != nil {
		return err
	}
	n, err := io.Copy(w, io.LimitReader(plain, size+1)) // the limit keeps the buffer of a small file small
	switch {
	case err != nil:
		return err
	case n != size:
		return io.ErrUnexpectedEOF
	}
	return w.Close()
}
