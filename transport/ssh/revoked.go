package ssh

import (
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/big"
	"os"
	"slices"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/ssh"

	"zodbrepl/internal/streams"
	"zodbrepl/internal/text/textfile"
)

// maxRevoked is the greatest size of a file of RevokedHostKeys, in bytes.
const maxRevoked = 128 << 20

// isRevokedIn reports whether a file of RevokedHostKeys revokes a key: a list of public keys, or a key revocation list
// (KRL) of ssh-keygen -k. A certificate is also revoked with its key, and with that of its authority.
func isRevokedIn(file string, key ssh.PublicKey) (bool, error) {
	f, err := os.Open(file)
	if err != nil {
		return false, err
	}
	defer f.Close()
	content, err := streams.ReadSmall(f, file, maxRevoked)
	if err != nil {
		return false, err
	}

	keys := [][]byte{plainKey(key).Marshal()}
	cert, isCertificate := key.(*ssh.Certificate)
	if isCertificate {
		keys = append(keys, cert.SignatureKey.Marshal())
	}
	if body, isKRL := bytes.CutPrefix(content, []byte(krlMagic)); isKRL {
		return isInKRL(body, keys, cert)
	}
	return isListed(textfile.Decode(content), keys)
}

// plainKey returns the key of a certificate, and any other key as it is.
func plainKey(key ssh.PublicKey) ssh.PublicKey {
	if cert, ok := key.(*ssh.Certificate); ok {
		return cert.Key
	}
	return key
}

// isListed reports whether a text has one of the keys. A line that is no key is an error: it may be the revocation.
func isListed(text []byte, keys [][]byte) (bool, error) {
	for i, line := range bytes.Split(text, []byte("\n")) {
		if line = bytes.TrimSpace(line); len(line) == 0 || line[0] == '#' {
			continue
		}
		listed, _, _, _, err := ssh.ParseAuthorizedKey(line)
		if err != nil {
			return false, fmt.Errorf("line %d is not a public key", i+1)
		}
		if slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, plainKey(listed).Marshal()) }) {
			return true, nil
		}
	}
	return false, nil
}

// The layout of a KRL (OpenSSH: PROTOCOL.krl). Numbers are big-endian, and a string begins with its length, a uint32.
//
//	KRL           magic | uint32 format, 1 | 3 × uint64 | string reserved | string comment | sections
//	section       byte kind | string content
//	certificates  string authority's key, empty for any | string reserved | sections, of the kinds from 0x20
const (
	krlMagic = "SSHKRL\n\x00"

	krlCertificates = 1
	krlKeys         = 2    // strings: keys
	krlSHA1         = 3    // strings: hashes of keys
	krlSHA256       = 5    // the same
	krlSerials      = 0x20 // uint64s
	krlRange        = 0x21 // uint64 first | uint64 last
	krlBitmap       = 0x22 // uint64 first | string number, whose bit n stands for first+n
	krlIDs          = 0x23 // strings: key ids
)

var errKRL = errors.New("the key revocation list is damaged, or has an unknown format")

// isInKRL reports whether a KRL without its magic revokes one of the keys, or the certificate, which may be nil.
func isInKRL(in cryptobyte.String, keys [][]byte, cert *ssh.Certificate) (bool, error) {
	var format uint32
	var ignored cryptobyte.String
	if !in.ReadUint32(&format) || format != 1 || !in.Skip(3*8) || !cut(&in, &ignored) || !cut(&in, &ignored) {
		return false, errKRL
	}

	names := map[uint8][][]byte{krlKeys: keys}
	for _, key := range keys {
		sum1, sum256 := sha1.Sum(key), sha256.Sum256(key)
		names[krlSHA1] = append(names[krlSHA1], sum1[:])
		names[krlSHA256] = append(names[krlSHA256], sum256[:])
	}
	return anySection(in, func(kind uint8, content cryptobyte.String) (bool, error) {
		switch kind {
		case krlKeys, krlSHA1, krlSHA256:
			return hasString(content, names[kind]...)
		case krlCertificates:
			return hasCertificate(content, cert)
		}
		return false, errKRL
	})
}

// hasCertificate reports whether a section of certificates has cert, which may be nil.
func hasCertificate(in cryptobyte.String, cert *ssh.Certificate) (bool, error) {
	var authority, reserved cryptobyte.String
	if !cut(&in, &authority) || !cut(&in, &reserved) {
		return false, errKRL
	}
	if cert == nil || !authority.Empty() && !bytes.Equal(authority, cert.SignatureKey.Marshal()) {
		return false, nil
	}

	return anySection(in, func(kind uint8, content cryptobyte.String) (bool, error) {
		var first, last uint64
		var bitmap cryptobyte.String
		switch {
		case kind == krlIDs:
			return hasString(content, []byte(cert.KeyId))
		case kind == krlSerials && len(content)%8 == 0:
			for content.ReadUint64(&first) {
				if first == cert.Serial {
					return true, nil
				}
			}
			return false, nil
		case kind == krlRange && content.ReadUint64(&first) && content.ReadUint64(&last):
			return first <= cert.Serial && cert.Serial <= last, nil
		case kind == krlBitmap && content.ReadUint64(&first) && cut(&content, &bitmap):
			isCovered := first <= cert.Serial && cert.Serial-first < 8*uint64(len(bitmap))
			return isCovered && new(big.Int).SetBytes(bitmap).Bit(int(cert.Serial-first)) == 1, nil
		}
		return false, errKRL
	})
}

// anySection reports whether one of the sections revokes the key.
func anySection(in cryptobyte.String, revokes func(kind uint8, body cryptobyte.String) (bool, error)) (bool, error) {
	for !in.Empty() {
		var kind uint8
		var content cryptobyte.String
		if !in.ReadUint8(&kind) || !cut(&in, &content) {
			return false, errKRL
		}
		if is, err := revokes(kind, content); is || err != nil {
			return is, err
		}
	}
	return false, nil
}

// hasString reports whether a sequence of strings has one of the wanted ones.
func hasString(in cryptobyte.String, wanted ...[]byte) (bool, error) {
	for !in.Empty() {
		var s cryptobyte.String
		if !cut(&in, &s) {
			return false, errKRL
		}
		if slices.ContainsFunc(wanted, func(w []byte) bool { return bytes.Equal(w, s) }) {
			return true, nil
		}
	}
	return false, nil
}

// cut reads a string, and reports whether it was whole.
func cut(in, s *cryptobyte.String) bool {
	var length uint32
	return in.ReadUint32(&length) && in.ReadBytes((*[]byte)(s), int(length))
}
